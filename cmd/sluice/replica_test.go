package main

import (
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/status"
)

// serveControl serves routes on a control socket, and returns a function that runs a command line against it.
func serveControl(t *testing.T, routes map[string]func(*http.Request) (any, error)) func(line string) result {
	t.Helper()
	dir := serveControlIn(t, routes)
	return func(line string) result { return call(t, nil, append(strings.Fields(line), "--data", dir)...) }
}

// serveControlIn serves routes on a control socket, and returns its data directory.
func serveControlIn(t *testing.T, routes map[string]func(*http.Request) (any, error)) string {
	t.Helper()
	dir, mux := t.TempDir(), http.NewServeMux()
	for pattern, handler := range routes {
		mux.Handle(pattern, control.Handle(handler))
	}
	socket, err := control.Listen(filepath.Join(dir, "control.sock"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- socket.Run(ctx, mux) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return dir
}

func respondWith[T any](body T) func(*http.Request) (any, error) {
	return func(*http.Request) (any, error) { return body, nil }
}

// want checks the exit code, and that the output has each text, regardless of spacing.
func (r result) want(t *testing.T, code int, texts ...string) {
	t.Helper()
	output := strings.Join(strings.Fields(r.out+r.err), " ")
	for _, text := range texts {
		if r.code != code || !strings.Contains(output, text) {
			t.Errorf("exit %d, %q; want %d, %q", r.code, output, code, text)
		}
	}
}

const fromPeer = "bad\x1b[2J\nProblem forged\u202e"

var degradedMaster = replica.Status{
	Group: "broker-a", ID: 2, Address: "b:1", Role: replica.Master, Configured: replica.Slave, State: replica.Serving, Term: 3,
	MinInSync: 1, InSyncReplicas: 1, LagBytes: 2048, Warnings: []string{fromPeer},
	Slaves: []replica.SlaveStatus{
		{ID: -1, Apache: true, Address: "c:1", Connected: true, InSync: true},
		{ID: 1, Address: "a:1\x1b", LagBytes: 2048, Problem: fromPeer},
	},
}

func TestReplicaCommands(t *testing.T) {
	fixture.Slow(t)
	resyncs := make(chan struct{}, 2)
	sluice := serveControl(t, map[string]func(*http.Request) (any, error){
		"GET " + replica.StatusRoute: respondWith(degradedMaster),
		"POST " + replica.PromoteRoute: func(r *http.Request) (any, error) {
			if r.URL.Query().Get("force") != "true" {
				return nil, control.Errorf(http.StatusConflict, "the master says: %s", fromPeer)
			}
			return replica.Status{Role: replica.Master, State: replica.Waiting}, nil // the command waits for the service
		},
		"POST " + replica.ResyncRoute: func(*http.Request) (any, error) {
			resyncs <- struct{}{}
			return replica.Status{Role: replica.Slave, Configured: replica.Slave, State: replica.Seeding}, nil
		},
	})
	sluice("replica status").want(t, exitOK, "master (configured as slave), serving, term 3", "1 (at least 1), lag 2", "apache c:1 yes yes", `1 a:1\x1b no no`)
	var decoded replica.Status
	if err := json.Unmarshal([]byte(sluice("replica status --json").out), &decoded); err != nil || !reflect.DeepEqual(decoded, degradedMaster) {
		t.Errorf("%+v, %v", decoded, err)
	}
	sluice("replica promote").want(t, exitFailure, "the master says: bad")
	sluice("replica promote --force").want(t, exitOK, "serving")
	sluice("replica resync").want(t, exitUsage, "add --yes")
	sluice("replica resync --yes").want(t, exitOK, "slave, seeding", "Master not connected", "In sync no", "--force")
	if len(resyncs) != 1 {
		t.Errorf("%d resyncs, want only the confirmed one", len(resyncs))
	}
	for _, line := range []string{"replica status", "replica promote"} {
		if r := sluice(line); strings.ContainsAny(r.out+r.err, "\x1b\u202e") || strings.Contains(r.out+r.err, "\nProblem forged") {
			t.Errorf("%s prints a peer's control characters: %+q", line, r.out+r.err)
		}
	}
}

func TestCommandsWithoutReplication(t *testing.T) {
	sluice := serveControl(t, nil)
	sluice("replica status").want(t, exitFailure, "replicates no store")
	sluice("status").want(t, exitFailure, "does not serve /v1/status")
}

func TestStatusOfAReplicatedBroker(t *testing.T) {
	following := replica.Status{Role: replica.Slave, Configured: replica.Slave, State: replica.Following, Master: "a:1", InSync: true}
	for _, tt := range []struct {
		replica      replica.Status
		check        int
		verdict, has string
	}{
		{replica.Status{Role: replica.Master, State: replica.Serving, InSyncReplicas: 2, MinInSync: 2}, exitOK, "ok", "2 (at least 2), lag 0"},
		{degradedMaster, exitFailure, "degraded", `1 a:1\x1b no no`},
		{replica.Status{Role: replica.Master, State: replica.Waiting, Problem: "no slave"}, exitFailure, "refusing", "Problem no slave"},
		{following, exitOK, "standby", "Master a:1 In sync yes, lag 0"},
		{replica.Status{Role: replica.Slave, State: replica.Searching}, exitFailure, "refusing", "slave"},
	} {
		sluice := serveMonitor(t, monitor.Sources{Broker: brokerSource(tt.replica)})
		sluice("status --check").want(t, tt.check, "Status "+tt.verdict+" (broker)", "Broker broker-a, "+tt.verdict, tt.has)
		sluice("status --json").want(t, exitOK, `"status": "`+tt.verdict+`"`, `"broker_replication": {`)
		sluice("status --until-drained").want(t, exitUsage, "needs a sidecar")
		if r := sluice("status --check"); strings.ContainsAny(r.out+r.err, "\x1b\u202e") || strings.Contains(r.out+r.err, "\nProblem forged") {
			t.Errorf("a peer's control characters are printed: %+q", r.out+r.err)
		}
	}
}

// serveMonitor is serveControl for the status of a process with these parts.
func serveMonitor(t *testing.T, from monitor.Sources) func(line string) result {
	m := monitor.New()
	m.Sources = from
	return serveControl(t, map[string]func(*http.Request) (any, error){"GET /v1/status": respondWith(m.Report())})
}

// brokerSource returns a broker that serves if its replica says so, and is between roles for its statistics.
func brokerSource(s replica.Status) *monitor.BrokerSource {
	slot := &serving.Slot[serving.Broker]{Fallback: serving.Broker{Master: new(broker.Broker)}}
	return monitor.NewBrokerSource("broker-a", slot, new(health.Registry), nil, func() replica.Status { return s })
}

func TestStatusOfASidecarWithoutNodeSections(t *testing.T) {
	sluice := serveControl(t, map[string]func(*http.Request) (any, error){"GET /v1/status": respondWith(status.Report{Status: storestatus.OK, Backlog: 7})})
	sluice("status --check").want(t, exitOK, "Status ok", "Backlog 7")
	sluice("status --json").want(t, exitOK, `"status": "ok"`, `"backlog": 7`)
}
