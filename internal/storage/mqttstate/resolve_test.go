package mqttstate

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A server follows the steps for QoS 2 in the package's documentation, with a real spool.
type server struct {
	t     *testing.T
	spool *spool.Spool
	store *Store
	stop  func()
}

func startServer(t *testing.T, dir string, fsys segment.FS) *server {
	sp, err := spool.Open(spool.Options{Dir: dir, FS: fsys, SegmentBytes: 64 << 10, PackQueues: true, Flush: spool.FlushSync})
	must(t, err)
	st, _ := open(t, Options{Dir: dir, FS: fsys, Log: SpoolLog(sp, func(topic string) bool { return topic == "confirmed" })})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = sp.Run(ctx) })
	running.Go(func() { st.Run(ctx) })
	stop := sync.OnceFunc(func() {
		cancel()
		running.Wait()
		must(t, sp.Close())
	})
	t.Cleanup(stop)
	return &server{t, sp, st, stop}
}

func (s *server) session(clientID string) *Session {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.store.state.clients[clientKey{id: clientID}]
}

// append adds a message to the spool without waiting for its flush.
func (s *server) append(topic, messageID, body string) {
	m := message.Message{Topic: topic, Body: []byte(body), Properties: message.AppendProperty(nil, message.PropertyUniqueKey, messageID)}
	must(s.t, commit.AppendVerbatim(s.spool, new(spool.Batch), []message.Message{m}))
}

// publish handles a PUBLISH up to its PUBREC.
func (s *server) publish(packetID uint16, body string) {
	ctx, publisher, subscriber := s.t.Context(), s.session("publisher"), s.session("subscriber")
	r := publisher.BeginReceive(packetID, 0)
	must(s.t, s.store.Sync(ctx))
	if r.Stage == Intended {
		s.append("plant", r.MessageID, body)
		must(s.t, commit.Barrier(ctx, s.spool))
	}
	if r.Stage != Delivered {
		s.store.Atomically(func() {
			subscriber.Enqueue(Delivery{Message: &Message{Payload: []byte(body)}, QoS: 2})
			publisher.Received(packetID, r.Awaits)
		})
	}
	must(s.t, s.store.Sync(ctx))
}

// exchange continues a client's work at a step. Each message takes two, PUBLISH and PUBREL, with the same packet id.
func (s *server) exchange(bodies []string, from int, acknowledged func()) {
	must(s.t, s.session("publisher").Resolve(s.t.Context()))
	for step := from; step < 2*len(bodies); step++ {
		if step%2 == 0 {
			s.publish(1, bodies[step/2])
		} else {
			s.session("publisher").EndReceive(1)
			must(s.t, s.store.Sync(s.t.Context()))
		}
		acknowledged()
	}
}

func TestQoS2IsStoredAndQueuedOnceAfterAnyPowerCut(t *testing.T) {
	fixture.Slow(t)
	dir, bodies := t.TempDir(), []string{"first", "second"}
	fsys, err := faultfs.New(dir)
	must(t, err)
	first := startServer(t, dir, fsys)
	first.store.Create("publisher", "", time.Hour)
	first.store.Create("subscriber", "", time.Hour)
	must(t, first.store.Sync(t.Context()))

	var mu sync.Mutex
	step, steps := 0, map[string]int{} // the client's step by the directory of a cut
	fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		for seed := 0; seed < 2 && op.Kind != faultfs.Read; seed++ {
			steps[cutPower(t, fsys, 2*op.N+seed)] = step
		}
		return nil
	})
	first.exchange(bodies, 0, func() {
		mu.Lock()
		defer mu.Unlock()
		step++
	})
	fsys.SetHook(nil)
	first.stop()

	for dir, step := range steps {
		s := startServer(t, dir, segment.OS())
		s.exchange(bodies, step, func() {})
		var stored, queued []string
		must(t, s.spool.EachRecord(0, func(v *message.View) bool {
			stored = append(stored, string(v.Body()))
			return true
		}))
		s.stop()
		for _, d := range s.store.state.export()[1].Deliveries {
			queued = append(queued, string(d.Message.Payload))
		}
		if !slices.Equal(stored, bodies) || !slices.Equal(queued, bodies) {
			t.Errorf("cut in step %d: stored %q, queued %q", step, stored, queued)
		}
	}
}

func TestResolveAfterAnInterruptedStore(t *testing.T) {
	s := startServer(t, t.TempDir(), segment.OS())
	s.append("confirmed", "earlier", "x")
	publisher := s.store.Create("publisher", "", time.Hour)
	s.append("plant", publisher.BeginReceive(1, 11).MessageID, "x")
	s.append("confirmed", publisher.BeginReceive(2, 22).MessageID, "x")
	lost := publisher.BeginReceive(3, 33)
	must(t, publisher.Resolve(t.Context()))
	for id, want := range map[uint16]Receipt{1: {Stage: Stored, Checksum: 11}, 2: {Stage: Stored, Checksum: 22, Awaits: Location{"confirmed", 0, 1}}} {
		if got := publisher.BeginReceive(id, 0); got != want {
			t.Errorf("packet id %d: got %+v, want %+v", id, got, want)
		}
	}
	if got := publisher.BeginReceive(3, 33); got.Stage != Intended || got.MessageID == lost.MessageID {
		t.Errorf("got %+v for a message that was not stored", got)
	}
	if found, err := s.store.log.Find(t.Context(), 1<<30, map[string]bool{"earlier": true}); err != nil || len(found) > 0 {
		t.Errorf("beyond the log's end: %v, %v", found, err)
	}
}
