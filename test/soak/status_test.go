//go:build soak

package soak

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// A status has the fields of `sluice status --json` that the soak reads.
type status struct {
	Roles       []string
	Health      []health.Problem
	Undelivered struct{ Total int64 }
	Spool       struct {
		Bytes    int64
		MaxBytes int64 `json:"max_bytes"`
	}
	Upstreams []upstreamStatus
	Sidecar   replicaStatus `json:"replication"`
	Broker    replicaStatus `json:"broker_replication"`
}

type upstreamStatus struct {
	OldestAge   time.Duration `json:"oldest_age_ns"`
	DailyBudget int64         `json:"daily_budget"`
	Sender      struct{ Uncertain int64 }
}

type replicaStatus struct {
	State  string
	Term   int64
	InSync bool `json:"in_sync"`
}

func (s status) replica() replicaStatus { return cmp.Or(s.Broker, s.Sidecar) }

func (h *host) status() (s status, err error) {
	text, err := h.get("/v1/status")
	if err != nil {
		return s, err
	}
	if json.Unmarshal(text, &s) != nil || len(s.Roles) == 0 {
		return s, fmt.Errorf("%s has no status: %s", h.name, text)
	}
	return s, nil
}

// get reads a page of the admin listener.
func (h *host) get(path string) ([]byte, error) {
	if h.child.Load() == nil {
		return nil, fmt.Errorf("%s is down", h.name)
	}
	response, err := h.admin.Get("http://" + adminAddress + path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.name, err)
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}

func (h *host) describe(p health.Problem) error {
	return fmt.Errorf("%s reports %s: %s", h.name, p.Code, p.Cause)
}

// query runs a command at a site's master, and decodes its output.
func query[T any](at *site, args ...string) (result T, err error) {
	master, err := at.master()
	if err != nil {
		return result, err
	}
	out, err := master.sluice(append(args, "--json", "-c", master.file(".yaml"))...)
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	return result, err
}
