package rocketmq

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// lossFixture is a broker with one queue, and a sender whose ledger has a loss handler.
type lossFixture struct {
	t       *testing.T
	cluster *clienttest.Cluster
	broker  *clienttest.Broker
	store   *forwardtest.NoteStore
	ledger  *forward.Ledger
	sender  *Driver
}

func newLossFixture(t *testing.T) *lossFixture {
	t.Helper()
	f := &lossFixture{t: t, store: new(forwardtest.NoteStore)}
	f.cluster, f.broker = oneQueue(t)
	f.start(f.store.Open("edge"))
	return f
}

// start replaces the sender with one that uses l.
func (f *lossFixture) start(l *forward.Ledger) {
	s, err := New(Options{NameServers: f.cluster.NameServers(), Network: f.cluster.Network()})
	if err != nil {
		f.t.Fatal(err)
	}
	s.UseLedger(l)
	running(f.t, s)
	f.ledger, f.sender = l, s
}

// crash continues with the saved notes, as a forwarder whose cursor has passed settled.
func (f *lossFixture) crash(settled []message.Message) {
	l := f.store.Open("edge")
	l.UseCount(func(_ forward.Source, from, to int64, counts func(*message.Message) bool) (n int64) {
		for i := range settled {
			if m := &settled[i]; from <= m.QueueOffset && m.QueueOffset < to && counts(m) {
				n++
			}
		}
		return n
	})
	f.start(l)
}

// send requires that ms are accepted, and lets a moment pass.
func (f *lossFixture) send(queue int, ms []message.Message) {
	f.t.Helper()
	if r := f.sender.Start(f.t.Context(), orders(queue, ms)).Wait(); r.Accepted != len(ms) || r.Err != nil {
		f.t.Fatalf("queue %d: %+v", queue, r)
	}
	time.Sleep(time.Second)
}

// sendUnanswered has the broker call received, store ms and close the connection.
func (f *lossFixture) sendUnanswered(ms []message.Message, received func()) {
	f.t.Helper()
	f.cluster.Control(protocol.SendBatchMessage, func(clienttest.Request) clienttest.Verdict {
		received()
		return clienttest.Verdict{Close: true}
	})
	defer f.cluster.Control(protocol.SendBatchMessage, nil)
	_, err := forwardtest.Send(f.t.Context(), f.sender, orders(0, ms))
	if !errors.Is(err, forward.ErrUnavailable) {
		f.t.Fatal(err)
	}
}

func (f *lossFixture) expectRestart(queue int, ms []message.Message) {
	f.t.Helper()
	if r := f.sender.Start(f.t.Context(), orders(queue, ms)).Wait(); r.Accepted != 0 || !errors.Is(r.Err, forward.ErrRestart) {
		f.t.Fatalf("queue %d: %+v, want ErrRestart", queue, r)
	}
}

// expectLost requires a loss of [from, to), or none if to is 0.
func (f *lossFixture) expectLost(queue int, from, to int64) {
	f.t.Helper()
	synctest.Wait()
	source := forward.Source{Topic: "orders", Queue: queue}
	current, _ := f.ledger.Note(source)
	if current.LostFrom != from || current.LostTo != to {
		f.t.Errorf("queue %d has lost [%d, %d), want [%d, %d)", queue, current.LostFrom, current.LostTo, from, to)
	}
}

// otherProducer stores messages that the fixture's sender knows nothing about.
func (f *lossFixture) otherProducer(count int) {
	f.t.Helper()
	sendAll(f.t, rocketMQ(f.t, f.cluster, Options{}), spooled(0, count))
	time.Sleep(time.Second)
}

func (f *lossFixture) restore(keep int64) {
	f.broker.Stop()
	f.broker.Truncate("orders", 0, keep)
	f.broker.Restart()
	synctest.Wait()
}

func (f *lossFixture) denyOffsetRequests() {
	for _, code := range []protocol.RequestCode{protocol.GetMaxOffset, protocol.SearchOffsetByTimestamp} {
		f.cluster.Control(code, func(clienttest.Request) clienttest.Verdict { return clienttest.Refuse(protocol.NoPermission, "") })
	}
}

func TestPlainLossIsFoundAndBounded(t *testing.T) {
	for name, test := range map[string]func(*lossFixture){
		"by the next send": func(f *lossFixture) {
			f.restore(13)
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 13, 25)
		},
		"before a later send": func(f *lossFixture) {
			f.restore(13)
			time.Sleep(dispatchLag - time.Second)
			f.expectRestart(0, spooled(20, 50))
			f.expectLost(0, 13, 20)
		},
		"while idle": func(f *lossFixture) {
			f.restore(13)
			time.Sleep(dispatchLag + forward.AuditInterval)
			f.expectLost(0, 13, 20)
		},
		"while idle, on the same connection": func(f *lossFixture) {
			f.broker.Truncate("orders", 0, 13)
			time.Sleep(dispatchLag + forward.AuditInterval)
			f.expectLost(0, 13, 20)
		},
		"after an idle hour, on the same connection": func(f *lossFixture) {
			time.Sleep(time.Hour)
			f.broker.Truncate("orders", 0, 13)
			time.Sleep(shortKeepAlive)
			f.expectLost(0, 13, 20)
		},
		"topic created again": func(f *lossFixture) {
			f.broker.DeleteTopic("orders")
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 0, 25)
		},
		"partly refilled by another producer": func(f *lossFixture) {
			f.restore(5)
			f.otherProducer(10)
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 5, 25)
		},
		"partly refilled by an unanswered send, without read rights": func(f *lossFixture) {
			f.denyOffsetRequests()
			f.restore(5)
			f.sendUnanswered(spooled(20, 25), func() {})
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 5, 25)
		},
		"refilled by an unanswered send": func(f *lossFixture) {
			f.restore(18)
			f.sendUnanswered(spooled(20, 25), func() {})
			f.expectLost(0, 18, 25)
		},
		"refilled by another producer and an unanswered send": func(f *lossFixture) {
			f.restore(15)
			f.otherProducer(3)
			f.sendUnanswered(spooled(20, 25), func() {})
			f.expectLost(0, 15, 25)
		},
		"refilled by a send during a power cut": func(f *lossFixture) {
			f.restore(18)
			saved := make(chan *forward.Ledger, 1)
			f.sendUnanswered(spooled(20, 25), func() { saved <- f.store.Open("edge") })
			f.start(<-saved)
			note, _ := f.ledger.Note(forward.Source{Topic: "orders"})
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 18, note.Sent)
		},
		"by another source of the queue": func(f *lossFixture) {
			f.restore(13)
			f.send(1, spooled(0, 100))
			f.expectLost(0, 13, 20)
			f.expectLost(1, 0, 0)
		},
		"in all sources of the queue": func(f *lossFixture) {
			f.send(1, spooled(0, 10))
			f.send(0, spooled(20, 30))
			f.restore(24)
			f.expectRestart(1, spooled(10, 100))
			f.expectLost(0, 20, 30)
			f.expectLost(1, 4, 100)
		},
		"with a delayed message": func(f *lossFixture) {
			f.send(0, []message.Message{dueIn(20, time.Hour)})
			f.send(0, spooled(21, 25))
			f.restore(20)
			f.expectRestart(0, spooled(25, 26))
			f.expectLost(0, 20, 26)
		},
		"after a crash of the sidecar": func(f *lossFixture) {
			time.Sleep(forward.SavePositionInterval)
			f.crash(spooled(0, 20))
			saved, _ := f.ledger.Note(forward.Source{Topic: "orders"})
			f.restore(13)
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 13, saved.Sent)
		},
		"acknowledged just before a crash of the sidecar": func(f *lossFixture) {
			time.Sleep(forward.SavePositionInterval)
			f.send(0, spooled(20, 30))
			f.crash(spooled(0, 30))
			saved, _ := f.ledger.Note(forward.Source{Topic: "orders"})
			f.restore(27)
			f.expectRestart(0, spooled(30, 35))
			f.expectLost(0, 20, saved.Sent)
		},
		"after a crash, when the spool no longer has the messages": func(f *lossFixture) {
			f.ledger.SavePositions()
			f.crash(nil)
			saved, _ := f.ledger.Note(forward.Source{Topic: "orders"})
			f.restore(13)
			f.expectRestart(0, spooled(20, 25))
			f.expectLost(0, 13, saved.Sent)
		},
		"after a rename": func(f *lossFixture) {
			renamed := new(forwardtest.NoteStore).Open("edge")
			renamed.Inherit(f.ledger, func(forward.Source) bool { return true })
			f.start(renamed)
			f.send(0, spooled(20, 25))
			f.restore(13)
			f.expectRestart(0, spooled(25, 30))
			f.expectLost(0, 13, 30)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newLossFixture(t)
			f.send(0, spooled(0, 10))
			f.send(0, spooled(10, 20))
			test(f)
		})
	}
}

func TestPlainLossIsRepairedOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		f, source := newLossFixture(t), forward.Source{Topic: "orders"}
		f.send(0, spooled(0, 20))
		f.restore(13)
		f.expectRestart(0, spooled(20, 25))
		if saved, _ := f.store.Open("edge").Note(source); saved.LostFrom != 13 || saved.LostTo != 25 {
			t.Errorf("saved note %+v", saved)
		}
		f.ledger.Resend(source, 13)
		f.send(0, spooled(13, 30))
		time.Sleep(10 * forward.AuditInterval)
		f.expectLost(0, 0, 0)
		if got, want := bodies(f.broker.Messages("orders", 0)), bodies(slices.Concat(spooled(0, 13), spooled(20, 25), spooled(13, 30))); !slices.Equal(got, want) {
			t.Errorf("stored %q", got)
		}
		if r := f.sender.Stats().Ranges; len(r) != 1 || r[0].From != 13 || r[0].To != 25 || r[0].Cause != forward.CauseUpstreamLost || r[0].Unresolved {
			t.Errorf("ranges %+v", r)
		}
	})
}

func TestPlainLossIsNotInvented(t *testing.T) {
	storedAt := func(f *lossFixture, queue int32, offset int64) {
		f.cluster.Control(protocol.SendMessageV2, func(clienttest.Request) clienttest.Verdict {
			h := protocol.SendMessageResponse{MsgID: "x", QueueID: queue, QueueOffset: offset}
			return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &h, nil)}
		})
	}
	for name, test := range map[string]func(*lossFixture){
		"restart": func(f *lossFixture) { f.restore(20) },
		"expiry":  func(f *lossFixture) { f.broker.Expire("orders", 0, 20) },
		"offsets of the timer queue": func(f *lossFixture) {
			for i, offset := range []int64{0, 1000} {
				storedAt(f, 0, offset)
				f.send(0, []message.Message{dueIn(20+i, time.Hour)})
			}
		},
		"priority": func(f *lossFixture) {
			storedAt(f, 3, 0)
			f.send(0, []message.Message{withProperties(20, message.PropertyPriority, "3")})
		},
		"another queue": func(f *lossFixture) {
			storedAt(f, 3, 0)
			f.send(0, spooled(20, 21))
		},
		"undecided offset of a static topic": func(f *lossFixture) {
			storedAt(f, 0, -1)
			f.send(0, spooled(20, 21))
		},
		"maximum offset lags": func(f *lossFixture) {
			until := time.Now().Add(dispatchLag - 2*time.Second)
			f.cluster.Control(protocol.GetMaxOffset, func(clienttest.Request) clienttest.Verdict {
				if time.Now().After(until) {
					return clienttest.Verdict{}
				}
				return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{}, nil)}
			})
			f.restore(20)
			f.send(0, spooled(20, 22))
			f.ledger.SavePositions()
			f.crash(spooled(0, 22))
		},
		"no read rights": func(f *lossFixture) { f.denyOffsetRequests(); f.restore(20) },
		"shared queue": func(f *lossFixture) {
			f.otherProducer(7)
			f.send(1, spooled(0, 5))
		},
		"only others have lost": func(f *lossFixture) {
			f.otherProducer(7)
			f.restore(22)
		},
		"crash after a delayed message": func(f *lossFixture) {
			storedAt(f, 0, 0)
			delayed := []message.Message{dueIn(20, time.Hour)}
			f.send(0, delayed)
			f.crash(slices.Concat(spooled(0, 20), delayed))
		},
		"namesake in another cluster": func(f *lossFixture) {
			f.cluster = clienttest.NewOn(f.t, f.cluster.Network(), 1, 1)
			f.cluster.Broker("broker-a").CreateTopic("orders", 1)
			f.start(f.ledger)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newLossFixture(t)
			f.send(0, spooled(0, 20))
			test(f)
			time.Sleep(dispatchLag + 2*forward.AuditInterval)
			f.send(0, spooled(30, 35))
			f.expectLost(0, 0, 0)
			if r := f.sender.Stats().Ranges; slices.ContainsFunc(r, func(r forward.Range) bool { return r.Cause != forward.CauseRestart }) {
				t.Errorf("ranges %+v", r)
			}
		})
	}
}

func TestPlainLossInTheFormerTarget(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*clienttest.Broker)
		from, to int64
	}{
		"lost":             {func(b *clienttest.Broker) { b.Truncate("orders", 0, 7) }, 7, 20},
		"intact":           {func(*clienttest.Broker) {}, 0, 0},
		"topic moved away": {func(b *clienttest.Broker) { b.DeleteTopic("orders") }, 0, 0},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := &lossFixture{t: t, cluster: clienttest.NewOn(t, memnet.New(), 1, 2)}
			old := f.cluster.Broker("broker-a")
			old.CreateTopic("orders", 1)
			old.CreateTopic("other", 1)
			f.cluster.Broker("broker-b").CreateTopic("orders", 1)
			f.cluster.Control(protocol.GetMaxOffset, func(r clienttest.Request) clienttest.Verdict {
				topic, _ := r.Command.Fields.Get("topic")
				if broker, _ := r.Command.Fields.Get("bname"); string(broker) != old.Name || old.Messages(string(topic), 0) != nil {
					return clienttest.Verdict{}
				}
				// Apache's response for a topic that it does not have.
				return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{}, nil)}
			})
			f.cluster.Control(protocol.GetTopicStatsInfo, func(clienttest.Request) clienttest.Verdict {
				return clienttest.Refuse(protocol.TopicNotExist, "topic[orders] not exist")
			})
			f.start(new(forwardtest.NoteStore).Open("edge"))
			if _, err := forwardtest.Send(t.Context(), f.sender, forward.Batch{Source: forward.Source{Topic: "other"}, Messages: spooled(0, 1)}); err != nil {
				t.Fatal(err)
			}
			f.send(0, spooled(0, 10))
			old.SetPerm("orders", protocol.PermRead)
			time.Sleep(time.Minute)
			f.send(0, spooled(10, 20))
			c.change(old)
			time.Sleep(time.Second)
			old.Stop()
			time.Sleep(time.Minute)
			old.Restart()
			time.Sleep(3 * forward.AuditInterval)
			f.expectLost(0, c.from, c.to)
		})
	}
}

func TestPlainLossInABrokerOffTheRoute(t *testing.T) {
	for name, c := range map[string]struct {
		keep             int64
		moved, restarted bool
		lost             bool
	}{
		"idle source":                  {keep: 7, lost: true},
		"moved source":                 {keep: 7, moved: true, lost: true},
		"emptied queue":                {keep: 0, moved: true, lost: true},
		"idle source after a restart":  {keep: 7, restarted: true, lost: true},
		"moved source after a restart": {keep: 7, moved: true, restarted: true, lost: true},
		"intact":                       {keep: 10, moved: true, restarted: true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := &lossFixture{t: t, cluster: clienttest.NewOn(t, memnet.New(), 1, 2), store: new(forwardtest.NoteStore)}
			f.broker = f.cluster.Broker("broker-a")
			f.broker.CreateTopic("orders", 1)
			other := f.cluster.Broker("broker-b")
			other.CreateTopic("orders", 1)
			f.start(f.store.Open("edge"))
			f.send(0, spooled(0, 10))
			f.cluster.Control(protocol.GetRouteInfoByTopic, func(clienttest.Request) clienttest.Verdict {
				resp, err := protocol.NewJSONResponse(nil, &protocol.TopicRouteData{
					BrokerDatas: []protocol.BrokerData{{BrokerName: other.Name, BrokerAddrs: map[int64]string{0: other.Addr()}}},
					QueueDatas:  []protocol.QueueData{{BrokerName: other.Name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite}},
				})
				if err != nil {
					t.Error(err)
				}
				return clienttest.Verdict{Answer: resp}
			})
			time.Sleep(time.Minute)
			if c.moved {
				f.send(0, spooled(10, 20))
				if n := len(other.Messages("orders", 0)); n != 10 {
					t.Fatalf("the other broker has %d messages", n)
				}
			}
			if c.restarted {
				f.ledger.SavePositions()
				f.crash(nil)
			}
			before, _ := f.ledger.Note(forward.Source{Topic: "orders"})
			f.restore(c.keep)
			time.Sleep(2 * forward.AuditInterval)
			if c.lost {
				f.expectLost(0, c.keep, before.Sent)
			} else {
				f.expectLost(0, 0, 0)
			}
		})
	}
}

func TestSavePositionsDoesNotWaitForAPlainSend(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		f := newLossFixture(t)
		f.send(0, spooled(0, 10))
		f.ledger.WithState(forward.Source{Topic: "orders"}, func(state *forward.State) { // as a send that waits for its response
			f.ledger.SavePositions()
			if saved, _ := f.store.Open("edge").Note(state.Source); saved.Acked != 10 || saved.Offsets != state.Offsets || saved.Sent != state.SentBound() {
				t.Errorf("saved note %+v", saved)
			}
		})
	})
}

func TestIdleQueuesCostOneRequestPerKeepAlive(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const queues, passes = 8, 5
		f := newLossFixture(t)
		f.broker.CreateTopic("orders", queues)
		for queue := range queues {
			f.send(queue, spooled(0, 2))
		}
		time.Sleep(dispatchLag + forward.AuditInterval)
		before := f.cluster.Requests(protocol.GetMaxOffset)
		time.Sleep(passes * shortKeepAlive)
		if n := f.cluster.Requests(protocol.GetMaxOffset) - before; n != passes {
			t.Errorf("%d requests in %d passes", n, passes)
		}
		f.broker.Truncate("orders", 3, 1)
		f.restore(2)
		time.Sleep(forward.AuditInterval)
		f.expectLost(3, 1, 2)
	})
}

// Two sidecars under one name server list have the same broker name, and unrelated offsets.
func TestTailsOfSidecarsDifferByAddress(t *testing.T) {
	s, q := new(Driver), protocol.MessageQueue{Topic: "orders", BrokerName: "broker-a"}
	a, b := &brokerConn{s: s, addr: "a:1"}, &brokerConn{s: s, addr: "b:1"}
	if a.logOf(q) == b.logOf(q) {
		t.Error("two sidecars share a tail")
	}
	a.apache.Store(true)
	b.apache.Store(true)
	if a.logOf(q) != b.logOf(q) {
		t.Error("a promoted Apache replica does not continue its master's tail")
	}
}
