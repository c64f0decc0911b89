package monitor

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
)

// brokerWithRoutes returns a broker whose Router is in use, because its store has a cursor.
func brokerWithRoutes(t *testing.T) serving.Broker {
	t.Helper()
	o := broker.Options{Name: "broker-a", Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	store, err := spool.Open(spool.Options{Dir: o.Dir, SegmentBytes: 1 << 20, Logger: o.Logger})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.Cursor("core", store.Queue("readings", 0), 0); err != nil {
		t.Fatal(err)
	}
	engine, err := broker.New(o, store)
	if err != nil {
		t.Fatal(err)
	}
	router, err := upstream.NewBrokerRouter(upstream.Settings{}, &o, engine, store)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		err := router.Run(ended)
		engine.Close()
		if err = errors.Join(err, store.Close()); err != nil {
			t.Error(err)
		}
	})
	return serving.Broker{Engine: engine, Master: engine, Router: router, Spool: store}
}

func TestTheRoutesOfAMasterThatStepsDownAddNoProblem(t *testing.T) {
	part := brokerWithRoutes(t)
	master := func() replica.Status { return replica.Status{Role: replica.Master, State: replica.Serving} }
	m := New()
	m.Sources = Sources{Broker: NewBrokerSource("broker-a", &serving.Slot[serving.Broker]{Fallback: part}, new(health.Registry), nil, master)}
	if m.Report().Broker.Forwarding == nil {
		t.Fatal("a serving master has no report on its routes")
	}
	part.Spool.StopCommits()
	if problems := m.Report().Health; len(problems) != 1 || problems[0].Code != "master-waiting" {
		t.Errorf("the problems are %v, want only master-waiting", problems)
	}
}
