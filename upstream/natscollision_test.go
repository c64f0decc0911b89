package upstream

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
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/natstest"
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

func ofTopic(topic string, ms []message.Message) Batch {
	return Batch{Source: Source{Topic: topic}, Messages: ms}
}

// A collisionScene is a stream and the edge "north", which loses acknowledgements or crashes.
type collisionScene struct {
	t     *testing.T
	j     *jetStreamServer
	o     NATSOptions
	store *noteStore
	s     *NATS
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
						c, config := &collisionScene{t: t, store: newNoteStore(), crash: crash}, edgeStream()
						c.j, c.o = startSecured(t, rights, []string{"_INBOX.>"})
						config.AllowAtomicPublish, c.o.Order = tt.atomic, tt.mode
						c.j.update(config)
						c.s, c.stop = startSender(t, c.j, c.o, c.store.open("north"))
						f(t, c, readable)
					})
				})
			}
		}
	}
}

// publishUnheard publishes the batches in order. The edge never learns their outcome.
func (c *collisionScene) publishUnheard(batches ...Batch) {
	var all []Pending
	for i, b := range batches {
		b.Continues = slices.ContainsFunc(batches[:i], func(e Batch) bool { return e.Source == b.Source })
		all = append(all, c.s.Start(c.t.Context(), b))
		synctest.Wait()
	}
	if c.crash {
		c.stop()
		c.s, c.stop = startSender(c.t, c.j, c.o, c.store.open("north"))
		return
	}
	for _, pending := range all {
		p := pending.(*publication)
		for i := range p.slots {
			if s := &p.slots[i]; s.stored() {
				s.outcome, s.err = unanswered, ErrUnanswered
			}
		}
		p.Wait()
	}
}

// check fails unless north's topic has each of ms upstream once, or more often with a report.
func (c *collisionScene) check(topic string, ms []message.Message) {
	c.t.Helper()
	copies := map[string]int{}
	for _, m := range c.j.messages("EDGE") {
		if m.Subject == "sluice."+topic && m.Header.Get(PropertyEdge) == "north" {
			copies[string(m.Data)]++
		}
	}
	for _, m := range ms {
		covered := slices.ContainsFunc(c.s.Stats().Ranges, func(r Range) bool {
			return r.Source.Topic == topic && r.Cause != CauseReordered && r.From <= m.QueueOffset && m.QueueOffset < r.To
		})
		if n := copies[string(m.Body)]; n == 0 || n > 1 && !covered {
			c.t.Errorf("%s/%d is stored %d times; reported %+v", topic, m.QueueOffset, n, c.s.Stats().Ranges)
		}
	}
}

func TestNATSResendDoesNotBelieveAnotherEdgesCopy(t *testing.T) {
	eachCollisionScene(t, func(t *testing.T, c *collisionScene, _ bool) {
		ms := generated(8)
		south, _ := startSender(t, c.j, c.o, newNoteStore().open("south"))
		forwardAll(t, south, ofTopic("a", ms[4:5]), 1)
		forwardAll(t, c.s, ofTopic("a", ms[:2]), 2)
		time.Sleep(savePositionInterval + time.Second)
		c.publishUnheard(ofTopic("a", ms[2:]))
		forwardAll(t, c.s, ofTopic("a", ms[2:]), 2)
		c.check("a", ms)
	})
}

// The other topic's copy has exactly the sequence that this topic's message would have got.
func TestNATSResendDoesNotBelieveAnotherTopicsCopy(t *testing.T) {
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
		if n := reads.Load(); readable && (n == 0 || n > 25 || c.s.info.Load().Config.AllowAtomic && n > 1) {
			t.Errorf("%d messages were read", n)
		}
		if got := len(c.j.bodies("EDGE")); got != 43 || len(c.s.Stats().Ranges) > 0 {
			t.Errorf("%d messages; reported %+v", got, c.s.Stats().Ranges)
		}
	})
}

func TestNATSResendIsStoredOnceWhereTheStoredCopyProvesNothing(t *testing.T) {
	for name, change := range map[string]func(*jetstream.StreamConfig){
		"removed": func(c *jetstream.StreamConfig) { c.MaxMsgs = 1 },
		"rewritten subject": func(c *jetstream.StreamConfig) {
			c.SubjectTransform = &jetstream.SubjectTransformConfig{Source: "sluice.>", Destination: "edges.>"}
		},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			j, config, ms := startJetStream(t), edgeStream(), generated(6)
			change(&config)
			j.update(config)
			s, _ := startSender(t, j, NATSOptions{Stream: "EDGE"}, nil)
			loseAcks(t, s, ofTopic("a", ms))
			forwardAll(t, s, ofTopic("a", ms), 6)
			if all := j.messages("EDGE"); all[len(all)-1].Sequence != 6 || len(s.Stats().Ranges) > 0 {
				t.Errorf("%s: %d messages; reported %+v", name, all[len(all)-1].Sequence, s.Stats().Ranges)
			}
		})
	}
}

// A server drops a client that takes too long to receive a large stored message.
func TestNATSResendProceedsIfEveryReadBreaksTheConnection(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, o := startSecured(t, []string{"sluice.>", "$JS.API.STREAM.MSG.GET.EDGE"}, []string{"_INBOX.>"})
		network := &readCuttingNetwork{Network: o.Network}
		o.Network = network
		s, _ := startSender(t, j, o, nil)
		ms := generated(3)
		forwardAll(t, s, ofTopic("a", ms[:1]), 1)
		loseAcks(t, s, ofTopic("a", ms[1:]))
		network.cutting.Store(true)
		forwardAll(t, s, ofTopic("a", ms[1:]), 2)
		if got := j.bodies("EDGE"); len(got) != 3 || network.cuts.Load() < maxInterruptedReads {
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
	if c.network.cutting.Load() && bytes.Contains(p, []byte(`{"seq":3}`)) {
		c.network.cuts.Add(1)
		_ = c.Close()
	}
	return c.Conn.Write(p)
}

func TestNATSStoresAGeneratedKeyForEachTopicOfOneSubject(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, ms := startJetStream(t), generated(3)
		j.update(edgeStream())
		s, _ := startSender(t, j, NATSOptions{Stream: "EDGE", Subject: "sluice.all"}, nil)
		forwardAll(t, s, ofTopic("a", ms), 3)
		forwardAll(t, s, ofTopic("b", ms), 3)
		if got := j.bodies("EDGE"); len(got) != 6 {
			t.Errorf("stored %v", got)
		}
	})
}
