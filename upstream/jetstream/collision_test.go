package jetstream

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
)

// generated returns n messages with keys as a client generates them.
func generated(n int) (ms []message.Message) {
	keys := message.NewUniqueKeys(netip.MustParseAddr("10.0.0.1"), 7, time.Now)
	for i := range n {
		ms = append(ms, keyed(i, keys.Next(), time.Now()))
	}
	return ms
}

func ofTopic(topic string, ms []message.Message) forward.Batch {
	return forward.Batch{Source: forward.Source{Topic: topic}, Messages: ms}
}

// A collisionScene is a stream and the edge "north", which loses acknowledgements or crashes.
type collisionScene struct {
	t     *testing.T
	j     *jetStreamServer
	o     Options
	store *forwardtest.NoteStore
	s     *Driver
	stop  func()
	crash bool
}

// eachCollisionScene runs f for each order mode, with and without the right to read messages, and
// with and without a crash.
func eachCollisionScene(t *testing.T, f func(t *testing.T, c *collisionScene, readable bool)) {
	for _, tt := range orderModes {
		for _, readable := range []bool{true, false} {
			for _, crash := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, readable %v, crash %v", tt.name, readable, crash), func(t *testing.T) {
					natstest.Bubble(t, func(t *testing.T) {
						rights := []string{"sluice.>", "$JS.API.STREAM.INFO.EDGE"}
						if readable {
							rights = append(rights, "$JS.API.STREAM.MSG.GET.EDGE")
						}
						c, config := &collisionScene{t: t, store: new(forwardtest.NoteStore), crash: crash}, edgeStream()
						c.j, c.o = startSecured(t, rights, []string{"_INBOX.>"})
						config.AllowAtomicPublish, c.o.Order = tt.atomic, tt.mode
						c.j.update(config)
						c.s, c.stop = startSender(t, c.j, c.o, c.store.Open("north"))
						f(t, c, readable)
					})
				})
			}
		}
	}
}

// publishUnheard publishes the batches in order. The edge never learns their outcome.
func (c *collisionScene) publishUnheard(batches ...forward.Batch) {
	var all []forward.Pending
	for i, b := range batches {
		b.Continues = slices.ContainsFunc(batches[:i], func(e forward.Batch) bool { return e.Source == b.Source })
		all = append(all, c.s.Start(c.t.Context(), b))
		synctest.Wait()
	}
	if c.crash {
		c.stop()
		c.s, c.stop = startSender(c.t, c.j, c.o, c.store.Open("north"))
		return
	}
	c.s.generation.Add(1) // as a new connection does
	for _, pending := range all {
		if r := pending.Wait(); r.Accepted > 0 {
			c.t.Fatalf("accepted %d", r.Accepted)
		}
	}
}

// check fails unless north's topic has each of ms upstream once, or more often with a report.
func (c *collisionScene) check(topic string, ms []message.Message) {
	c.t.Helper()
	copies := map[string]int{}
	for _, m := range c.j.messages("EDGE") {
		if m.Subject == "sluice."+topic && m.Header.Get(forward.PropertyEdge) == "north" {
			copies[string(m.Data)]++
		}
	}
	for _, m := range ms {
		covered := slices.ContainsFunc(c.s.Stats().Ranges, func(r forward.Range) bool {
			return r.Source.Topic == topic && r.Cause != forward.CauseReordered && r.From <= m.QueueOffset && m.QueueOffset < r.To
		})
		if n := copies[string(m.Body)]; n == 0 || n > 1 && !covered {
			c.t.Errorf("%s/%d is stored %d times; reported %+v", topic, m.QueueOffset, n, c.s.Stats().Ranges)
		}
	}
}

// The other edge's copy is stored while this edge's messages are in flight.
func TestNATSResendDoesNotBelieveAnotherEdgesCopy(t *testing.T) {
	fixture.Slow(t)
	eachCollisionScene(t, func(t *testing.T, c *collisionScene, _ bool) {
		ms := generated(8)
		south, _ := startSender(t, c.j, Options{Stream: "EDGE"}, new(forwardtest.NoteStore).Open("south"))
		forwardAll(t, c.s, ofTopic("a", ms[:2]), 2)
		forwardAll(t, south, ofTopic("a", ms[4:5]), 1)
		c.publishUnheard(ofTopic("a", ms[2:]))
		forwardAll(t, c.s, ofTopic("a", ms[2:]), 2)
		c.check("a", ms)
	})
}

// The first attempt had bare ids, as with an earlier release or before a right was withdrawn.
func TestNATSResendKeepsBareIDsAndReportsUnverifiedDuplicates(t *testing.T) {
	fixture.Slow(t)
	eachCollisionScene(t, func(t *testing.T, c *collisionScene, readable bool) {
		ms := generated(10)
		c.stop()
		before, stop := startSender(t, c.j, Options{Stream: "EDGE", Order: c.o.Order}, c.s.Ledger())
		south, _ := startSender(t, c.j, Options{Stream: "EDGE"}, new(forwardtest.NoteStore).Open("south"))
		forwardAll(t, before, ofTopic("a", ms[:2]), 2)
		loseAcks(t, before, ofTopic("a", ms[2:6]))
		stop()
		ledger := c.s.Ledger()
		ledger.WithState(forward.Source{Topic: "a"}, func(s *forward.State) { s.Sent = 7 }) // message 6 never arrived
		if c.crash {
			ledger = c.store.Open("north")
		}
		forwardAll(t, south, ofTopic("a", ms[6:7]), 1)
		c.s, c.stop = startSender(t, c.j, c.o, ledger)
		forwardAll(t, c.s, ofTopic("a", ms[2:]), 2)
		c.check("a", ms)
		if reported(c.s, forward.CauseRerouted, 2) == readable {
			t.Errorf("reported %+v", c.s.Stats().Ranges)
		}
	})
}

func TestNATSUsesBareIDsOnlyWhereMessagesCanBeRead(t *testing.T) {
	fixture.Slow(t)
	const names, info, get = "$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.EDGE", "$JS.API.STREAM.MSG.GET.EDGE"
	all := []string{names, info, get}
	for _, tt := range []struct {
		name      string
		rights    []string
		retention natsjs.RetentionPolicy
		transform *natsjs.SubjectTransformConfig
		bare      bool
	}{
		{name: "readable", rights: all, bare: true},
		{name: "no rights"},
		{name: "no information", rights: []string{names, get}},
		{name: "no messages", rights: []string{names, info}},
		{name: "work queue", rights: all, retention: natsjs.WorkQueuePolicy},
		{name: "interest", rights: all, retention: natsjs.InterestPolicy},
		{name: "transform", rights: all, transform: &natsjs.SubjectTransformConfig{Source: "sluice.>", Destination: "edges.>"}},
	} {
		for _, stream := range []string{"EDGE", ""} {
			t.Run(tt.name+", stream "+stream, func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					j, o := startSecured(t, append([]string{"sluice.>"}, tt.rights...), []string{"_INBOX.>"})
					nc, config, store, ms := j.Connect(), edgeStream(), new(forwardtest.NoteStore), generated(4)
					config.Retention, config.SubjectTransform, o.Stream = tt.retention, tt.transform, stream
					if err := must(natsjs.New(nc)).DeleteStream(t.Context(), "EDGE"); err != nil {
						t.Fatal(err)
					}
					j.update(config)
					published, reads := must(nc.SubscribeSync("sluice.>")), must(nc.SubscribeSync(get))
					synctest.Wait()
					s, stop := startSender(t, j, o, store.Open("north"))
					time.Sleep(time.Minute) // several inspections
					forwardAll(t, s, ofTopic("a", ms[:2]), 1)
					if n, _, _ := reads.Pending(); n > 1 {
						t.Errorf("%d probes", n)
					}
					// The choice outlasts a crash and a user with all rights.
					stop()
					s, _ = startSender(t, j, Options{Stream: stream}, store.Open("north"))
					forwardAll(t, s, ofTopic("a", ms[2:]), 2)
					for range ms {
						h := must(published.NextMsg(time.Second)).Header
						if bare := h.Get(natsjs.MsgIDHeader) == h.Get(HeaderUniqueKey); bare != tt.bare {
							t.Errorf("published %v", h)
						}
					}
				})
			})
		}
	}
}

func TestNATSQualifiedResendThatIsNewIsNotReported(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, o := startSecured(t, []string{"sluice.>", "$JS.API.STREAM.INFO.EDGE"}, []string{"_INBOX.>"})
		s, _ := startSender(t, j, o, nil)
		ms := generated(4)
		forwardAll(t, s, ofTopic("a", ms[:1]), 1)
		s.Ledger().WithState(forward.Source{Topic: "a"}, func(a *forward.State) { a.Sent = 4 }) // the others never arrived
		forwardAll(t, s, ofTopic("a", ms[1:]), 3)
		if got := j.bodies("EDGE"); len(got) != 4 || len(s.Stats().Ranges) > 0 {
			t.Errorf("stored %v; reported %+v", got, s.Stats().Ranges)
		}
	})
}

// The other topic's copy has exactly the sequence that this topic's message would have got.
func TestNATSResendDoesNotBelieveAnotherTopicsCopy(t *testing.T) {
	fixture.Slow(t)
	eachCollisionScene(t, func(t *testing.T, c *collisionScene, _ bool) {
		ms := generated(8)
		c.publishUnheard(ofTopic("a", ms[:4]), ofTopic("b", ms[4:5]), ofTopic("a", ms[4:]))
		forwardAll(t, c.s, ofTopic("b", ms[4:5]), 8)
		forwardAll(t, c.s, ofTopic("a", ms), 8)
		c.check("a", ms)
		c.check("b", ms[4:5])
	})
}

func TestNATSOrdinaryResendOfGeneratedKeysIsStoredOnce(t *testing.T) {
	fixture.Slow(t)
	eachCollisionScene(t, func(t *testing.T, c *collisionScene, readable bool) {
		var reads atomic.Int64
		nc := c.j.Connect()
		must(nc.Subscribe("$JS.API.STREAM.MSG.GET.EDGE", func(*nats.Msg) { reads.Add(1) }))
		ms := generated(40)
		forwardAll(t, c.s, ofTopic("a", ms[:5]), 5)
		c.j.publishOthers(3)
		c.publishUnheard(ofTopic("a", ms[5:30]))
		synctest.Wait()
		reads.Store(0)
		forwardAll(t, c.s, ofTopic("a", ms[5:]), 40)
		synctest.Wait()
		if n := reads.Load(); readable && (n == 0 || n > 33 || c.s.info.Load().Config.AllowAtomic && n > 6) {
			t.Errorf("%d messages were read", n)
		}
		if got := len(c.j.bodies("EDGE")); got != 43 || len(c.s.Stats().Ranges) > 0 {
			t.Errorf("%d messages; reported %+v", got, c.s.Stats().Ranges)
		}
	})
}

func TestNATSResendIsRepeatedAndReportedIfTheStoredCopyIsGone(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, config, ms := startJetStream(t), edgeStream(), generated(6)
		config.MaxMsgs = 1
		j.update(config)
		s, _ := startSender(t, j, Options{Stream: "EDGE"}, nil)
		loseAcks(t, s, ofTopic("a", ms))
		forwardAll(t, s, ofTopic("a", ms), 6)
		// The stream still had the last message.
		if last := j.messages("EDGE")[0].Sequence; last != 11 || !reported(s, forward.CauseRerouted, 0) || !reported(s, forward.CauseRerouted, 4) {
			t.Errorf("%d messages; reported %+v", last, s.Stats().Ranges)
		}
	})
}

// A server drops a client that takes too long to receive a large stored message.
func TestNATSResendProceedsIfEveryReadBreaksTheConnection(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, o := startSecured(t, []string{"sluice.>", "$JS.API.>"}, []string{"_INBOX.>"})
		network := &readCuttingNetwork{Network: o.Network}
		o.Network = network
		s, _ := startSender(t, j, o, nil)
		ms := generated(3)
		forwardAll(t, s, ofTopic("a", ms[:1]), 1)
		loseAcks(t, s, ofTopic("a", ms[1:]))
		network.cutting.Store(true)
		forwardAll(t, s, ofTopic("a", ms[1:]), 2)
		if got := j.bodies("EDGE"); len(got) < 3 || !reported(s, forward.CauseRerouted, 2) || network.cuts.Load() < maxInterruptedReads {
			t.Errorf("stored %v after %d cuts", got, network.cuts.Load())
		}
	})
}

// A readCuttingNetwork closes a connection that asks for the message at sequence 3.
type readCuttingNetwork struct {
	sockets.Network
	cutting atomic.Bool
	cuts    atomic.Int32
}

func (n *readCuttingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	return &readCuttingConn{c, n}, err
}

type readCuttingConn struct {
	net.Conn
	network *readCuttingNetwork
}

func (c *readCuttingConn) Write(p []byte) (int, error) {
	if c.network.cutting.Load() && bytes.Contains(p, []byte(`{"seq":3`)) {
		c.network.cuts.Add(1)
		_ = c.Close()
	}
	return c.Conn.Write(p)
}

func TestNATSStoresAGeneratedKeyForEachTopicOfOneSubject(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, ms := startJetStream(t), generated(3)
		j.update(edgeStream())
		s, _ := startSender(t, j, Options{Stream: "EDGE", Subject: "sluice.all"}, nil)
		forwardAll(t, s, ofTopic("a", ms), 3)
		forwardAll(t, s, ofTopic("b", ms), 3)
		if got := j.bodies("EDGE"); len(got) != 6 {
			t.Errorf("stored %v", got)
		}
	})
}
