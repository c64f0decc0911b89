package ingest

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol"
)

// This file keeps clients from choosing what an HTTP upstream requests with its login. Messages are checked when they
// enter, at every input, so that those that are stored leave whatever the settings have become.

// Downlink is the name of the input through which downlinks store what they have fetched.
const Downlink = "downlink"

// maxUnlisted bounds the paths that one input reports.
const maxUnlisted = 8

// ErrUnlisted is joined to the error for a relayed request whose path is not listed.
var ErrUnlisted = errors.New("the path is not listed")

// relayPathUnlisted is reported when a request for the relay is no write of a known API, and its path is not listed.
// It ends when the path is listed, or 15 minutes after the last attempt.
//
// Any client can cause this problem, so it must neither fail a probe nor roll back a reload.
var relayPathUnlisted = health.Kind{Code: "relay-path-unlisted", Severity: health.Degraded,
	Fix: "If every client may use that path with the upstream's login, add it to sidecar.inputs.http.relay_paths. Otherwise turn the request off in its sender."}

// An unlistedPath counts the rejected requests for one path.
type unlistedPath struct {
	method string // of the last request
	path   string
	count  int
	last   time.Time
}

// unlistedPaths are the paths that an input has rejected recently.
type unlistedPaths struct {
	mu    sync.Mutex
	paths []unlistedPath // the least recent first
}

// CheckRelayed returns an error if a message's properties describe an HTTP request that may not be replayed.
// The error has the code after which a sidecar that forwards to this one keeps the message, and tries again.
func (d *Door) CheckRelayed(properties []byte) error {
	r := d.rules.Load().RelayPaths.Unlisted(properties)
	if r == nil {
		return nil
	}
	path := cmp.Or(r.Path, "/")
	d.rejections.unlisted.add(r.Method, path)
	err := protocol.Errorf(protocol.NoPermission, "cannot relay %s %.128q: it is no write of a known API, and not in sidecar.inputs.http.relay_paths",
		r.Method, httpprops.WithoutSecrets(path))
	return errors.Join(err, ErrUnlisted, health.ErrReported)
}

// checkAllRelayed is CheckRelayed for the messages of a draft. It passes what a downlink has fetched, which was checked
// where it entered. With Options.Store, the brokers check.
func (d *Door) checkAllRelayed(t *draft) error {
	if d.name == Downlink || d.o.Store != nil {
		return nil
	}
	for i := range t.messages {
		if err := d.CheckRelayed(t.messages[i].Properties); err != nil {
			return err
		}
	}
	return nil
}

func (u *unlistedPaths) add(method, path string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	latest := unlistedPath{method: method, path: path, count: 1, last: time.Now()}
	if i := slices.IndexFunc(u.paths, func(p unlistedPath) bool { return p.path == path }); i >= 0 {
		latest.count += u.paths[i].count
		u.paths = slices.Delete(u.paths, i, i+1)
	}
	if len(u.paths) == maxUnlisted {
		u.paths = slices.Delete(u.paths, 0, 1)
	}
	u.paths = append(u.paths, latest)
}

// unlistedProblems returns a problem for each path that was rejected recently, and is still not listed.
func (d *Door) unlistedProblems() (found health.List) {
	u, listed := &d.rejections.unlisted, d.rules.Load().RelayPaths
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range u.paths {
		if time.Since(p.last) < streakExpiry && !listed.Has(p.path) {
			found.Addf(relayPathUnlisted, d.name, "the %s input does not relay %s %.128q, which is not in sidecar.inputs.http.relay_paths (%d rejected so far)",
				d.name, p.method, httpprops.WithoutSecrets(p.path), p.count)
		}
	}
	return found
}
