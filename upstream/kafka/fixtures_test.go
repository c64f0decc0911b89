package kafka

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestMain(m *testing.M) {
	// The shared zstd encoder creates channels on first use, which must not belong to a bubble.
	if _, err := cargo.Compress(nil, cargo.Zstd, []byte("x")); err != nil {
		panic(err)
	}
	m.Run()
}

var orders = forward.Source{Topic: "orders"}

// A rig is a cluster with the topic orders.
type rig struct {
	*kafkatest.Cluster
	t       *testing.T
	network *memnet.Network
}

// inBothModes runs a test in a bubble with transactions, and in another without.
func inBothModes(t *testing.T, test func(*testing.T, Options)) {
	t.Helper()
	for name, o := range map[string]Options{"transactions": {}, "idempotent": {NoTransactions: true}} {
		t.Run(name, func(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { test(t, o) }) })
	}
}

func newRig(t *testing.T) *rig {
	time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
	return newRigWith(t, kafkatest.Options{MaxBytes: 64 << 10})
}

func newRigWith(t *testing.T, o kafkatest.Options) *rig {
	network := memnet.New()
	o.ID = "cluster"
	o.ZooKeeper = true
	o.Topics = []string{"orders"}
	return &rig{kafkatest.Start(t, network, o), t, network}
}

// start runs a driver with the saved notes.
func (r *rig) start(notes *forwardtest.NoteStore, topic string) *Driver {
	r.t.Helper()
	d, err := New(Options{URL: r.URL(), Network: r.network, Topic: topic})
	if err != nil {
		r.t.Fatal(err)
	}
	d.UseLedger(notes.Open("edge"))
	forwardtest.Run(r.t, d)
	return d
}

// fail makes the requests of a type fail, for one name or for all.
func (r *rig) fail(key kmsg.Key, name string, code *kerr.Error) {
	r.SetHook(func(k kmsg.Key, n string) int16 {
		if k == key && (name == "" || n == name) {
			return code.Code
		}
		return 0
	})
}

// requireBodies compares the committed records of a topic with ms.
func (r *rig) requireBodies(topic string, ms ...[]message.Message) {
	r.t.Helper()
	var bodies []string
	for _, record := range r.Records(topic) {
		bodies = append(bodies, string(record.Value))
	}
	if want := forwardtest.Bodies(slices.Concat(ms...)); !slices.Equal(bodies, want) {
		r.t.Fatalf("topic %s has %d records, %.5q; want %d, %.5q", topic, len(bodies), bodies, len(want), want)
	}
}

// deliver sends ms as a forwarder does, and returns the offsets of those that are rejected.
func deliver(t *testing.T, d *Driver, ms []message.Message) (rejected []int64) {
	t.Helper()
	for attempts := 0; len(ms) > 0; attempts++ {
		accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
		if ms = ms[accepted:]; forward.Rejection(err) != nil {
			rejected, ms = append(rejected, ms[0].QueueOffset), ms[1:]
		} else if attempts > 20 {
			t.Fatalf("no progress: %v", err)
		}
	}
	return rejected
}

// sendAfterRestart sends ms once over live connections. Until its reader has run, each connection from before the
// restart can fail one attempt.
func sendAfterRestart(t *testing.T, d *Driver, ms []message.Message) (accepted int) {
	t.Helper()
	for range kafkatest.Brokers + 1 {
		accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
		if _, broken := errors.AsType[*connError](err); accepted > 0 || !broken {
			return accepted
		}
	}
	t.Fatal("new connections fail too")
	return 0
}

func requireNoRanges(t *testing.T, d *Driver) {
	t.Helper()
	if ranges := d.Stats().Ranges; len(ranges) > 0 {
		t.Errorf("reported: %+v", ranges)
	}
}
