package mqtt

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// slowDisk makes each operation take time, so that a packet that does not wait for the disk overtakes it.
func (s *site) slowDisk() *faultfs.FS {
	disk := s.faultyDisk()
	disk.SetHook(func(faultfs.Op) *faultfs.Fault { time.Sleep(time.Millisecond); return nil })
	return disk
}

func TestEverythingAcknowledgedSurvivesAPowerCut(t *testing.T) {
	for _, version := range []byte{4, 5} {
		bubble(t, func(t *testing.T, s *site) {
			disk, seed := s.slowDisk(), uint64(0)
			resume := func() (*site, *peer) {
				seed++
				next := s.afterPowerCut(disk, seed)
				l := next.connect(version, "l", lasting)
				if !l.connack.SessionPresent {
					t.Fatalf("cut %d has lost the session", seed)
				}
				return next, l
			}
			p, l := s.connect(4, "p"), s.connect(version, "l", lasting)
			resume()

			l.subscribe("t", 2)
			next, back := resume()
			next.connect(4, "p").publish(0, 0, "t", "subscribed")
			back.gets("subscribed")

			p.publish(2, 1, "t", "a")
			id := l.expect(packets.PUBLISH).PacketID
			if _, back = resume(); back.gets("a").PacketID != id {
				t.Error("the packet id has changed")
			}
			p.answered(packets.PUBREC, 1, 0)

			l.ack(packets.PUBREC, id)
			l.answered(packets.PUBREL, id, 0)
			_, back = resume()
			back.answered(packets.PUBREL, id, 0)

			l.ack(packets.PUBCOMP, id)
			l.vanish()
			p.publish(1, 2, "t", "b")
			p.answered(packets.PUBACK, 2, 0)
			_, back = resume()
			back.gets("b")

			l = s.connect(version, "l", lasting)
			l.ack(packets.PUBACK, l.gets("b").PacketID)
			l.sendUnsubscribe("t")
			l.expect(packets.UNSUBACK)
			next, back = resume()
			next.connect(4, "p").publish(0, 0, "t", "unsubscribed")
			back.silent()

			s.connect(version, "l")
			if s.afterPowerCut(disk, 0).connect(version, "l", lasting).connack.SessionPresent {
				t.Error("a session that was cleaned has come back")
			}
		})
	}
}

func TestRestartKeepsOptionsPropertiesAndExpiry(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p, l := s.connect(5, "p"), s.connect(5, "l", lasting)
		s.connect(5, "brief", lasting, func(r *request) { r.Properties.SessionExpiryInterval = new(uint32(30)) })
		l.subscribe("t", 1, func(r *request) { r.filter.RetainAsPublished, r.Properties.SubscriptionIdentifier = true, new(300) })
		l.vanish()
		user := []packets.User{{Key: "unit", Value: "bar"}}
		p.publish(1, 1, "t", "expires", func(r *request) { r.Properties.MessageExpiry = new(uint32(10)) })
		p.publish(1, 2, "t", "a", retain, func(r *request) { r.Properties.User, r.Properties.MessageExpiry = user, new(uint32(100)) })
		s.stop()
		s.start(true)
		time.Sleep(time.Minute)
		s.connect(5, "p").publish(1, 1, "t", "b", retain)
		l = s.connect(5, "l", lasting)
		a, b := l.expect(packets.PUBLISH), l.gets("b")
		if string(a.Payload) != "a" || a.Duplicate || !a.Retain || !slices.Equal(a.Properties.User, user) || valueOf(a.Properties.MessageExpiry) != 40 ||
			valueOf(a.Properties.SubscriptionIdentifier) != 300 || valueOf(b.Properties.SubscriptionIdentifier) != 300 || !b.Retain {
			t.Errorf("got %s and %s", &a.Publish, &b.Publish)
		}
		if s.connect(5, "brief", lasting).connack.SessionPresent {
			t.Error("an expired session is present")
		}
	})
}

func TestCleanSessionsNeverTouchTheDisk(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		disk := s.faultyDisk()
		s.connect(4, "persistent", lasting).subscribe("other", 1)
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault { t.Errorf("disk operation %+v", op); return nil })
		p := s.connect(5, "p", lasting, func(r *request) { r.Properties.SessionExpiryInterval = nil })
		p.subscribe("t", 1)
		p.publish(2, 1, "t", "a")
		p.ack(packets.PUBREL, 1)
		p.vanish()
		time.Sleep(time.Minute)
		disk.SetHook(nil)
	})
}

func TestPubackWaitsUntilTheDiskAcceptsTheSession(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		disk := s.faultyDisk()
		p, l := s.connect(4, "p"), s.connect(4, "l", lasting)
		l.subscribe("t", 1)
		l.vanish()
		disk.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC} })
		p.publish(1, 1, "t", "a")
		if s.connect(4, "new", lasting).connack.ReasonCode != 3 || s.door.Figures().Problem == "" {
			t.Error("a persistent session was accepted, or no problem is shown")
		}
		time.Sleep(30 * time.Second)
		p.silent()
		disk.SetHook(nil)
		p.answered(packets.PUBACK, 1, 0)
		s.afterPowerCut(disk, 0).connect(4, "l", lasting).gets("a")
	})
}

// storedLog is the Log of a list of stored messages.
type storedLog struct {
	stored []message.Message
	keys   atomic.Int64
}

func (l *storedLog) Reserve() (string, int64) { return fmt.Sprintf("%p-%d", l, l.keys.Add(1)), 0 }

func (l *storedLog) Find(_ context.Context, _ int64, ids map[string]bool) (map[string]mqttstate.Location, error) {
	found := map[string]mqttstate.Location{}
	for _, m := range l.stored {
		if key, _ := message.Property(m.Properties, message.PropertyUniqueKey); ids[string(key)] {
			found[string(key)] = mqttstate.Location{}
		}
	}
	return found, nil
}

func TestQoS2IsStoredAndDeliveredOnceWhereverThePowerIsCut(t *testing.T) {
	fixture.Slow(t)
	for cut := range 30 {
		bubble(t, func(t *testing.T, s *site) {
			disk := s.slowDisk()
			s.o.Log = new(storedLog)
			s.Before(func(context.Context, []message.Message) error { time.Sleep(time.Millisecond); return nil })
			p, l := s.connect(4, "p", lasting), s.connect(4, "l", lasting)
			l.subscribe("t", 2)
			l.vanish()
			p.publish(2, 7, "t", "a", retain)
			synctest.Sleep(time.Duration(cut)*time.Millisecond + time.Microsecond)
			before, next := s.Stored(), s.afterPowerCut(disk, uint64(cut))
			if acknowledged := len(p.came) > 0; cut == 29 && !acknowledged {
				t.Error("the last cut is not after PUBREC")
			}
			next.o.Log = &storedLog{stored: before}
			p = next.connect(4, "p", lasting)
			p.publish(2, 7, "t", "a", retain, dup)
			p.answered(packets.PUBREC, 7, 0)
			if bodies := ingesttest.Bodies(slices.Concat(before, next.Stored())); len(bodies) != 1 {
				t.Errorf("cut %d: stored %q", cut, bodies)
			}
			next.connect(4, "l", lasting).gets("a")
			next.retains("t", "a")
		})
	}
}

func TestPacketIDOfQoS2IsReusedForAnotherMessage(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.connect(4, "p", lasting).publish(2, 1, "t", "a")
		s.stop()
		p := s.connect(4, "p", lasting) // it has lost its own state
		p.publish(2, 1, "t", "b")
		p.answered(packets.PUBREC, 1, 0)
		s.Expect(t, "a", "b")
	})
}

func TestQoS2PacketsOfOneBurstAreHandledInOrder(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.slowly(nil)
		p := s.connect(4, "p")
		p.publish(0, 0, "t", "first")
		p.publish(2, 1, "t", "a")
		p.publish(2, 1, "t", "a", dup)
		p.ack(packets.PUBREL, 1)
		p.publish(2, 1, "t", "a")
		for _, kind := range []byte{packets.PUBREC, packets.PUBREC, packets.PUBCOMP, packets.PUBREC} {
			p.answered(kind, 1, 0)
		}
		s.Expect(t, "first", "a", "a")
	})
}

func TestReceiveMaximumHoldsForQoS2OfMQTT5Only(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		old, p := s.connect(4, "old"), s.connect(5, "p")
		for id := uint16(1); id <= receiveMaximum+1; id++ {
			old.publish(2, id, "t", "x")
			old.answered(packets.PUBREC, id, 0)
			if p.publish(2, id, "t", "x"); id <= receiveMaximum {
				p.answered(packets.PUBREC, id, 0)
			}
		}
		p.answered(packets.DISCONNECT, 0, 0x93)
	})
}

func (s *site) withUsers(names ...string) *ingest.Door {
	users := map[string]ingest.User{}
	for _, name := range names {
		users[name] = ingest.User{Password: "secret"}
	}
	in := s.Door(s.t, ingest.DoorSettings{Users: users})
	s.o.Ingest, s.o.Absent = in, in
	return in
}

func TestRestoredSessionNeedsCredentialsAndRightsAgain(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.withUsers("plc", "guest", "former")
		for _, user := range []string{"guest", "former"} {
			l := s.connect(4, user, lasting, as(user, "secret"))
			l.subscribe("#", 1)
			l.vanish()
		}
		s.connect(4, "p", as("plc", "secret")).publish(1, 1, "alarm/x", "no longer readable")
		s.stop()
		s.o.Ingest = guarded{s.withUsers("plc", "guest")}
		s.connect(4, "p", as("plc", "secret")).publish(1, 1, "t", "public")
		if code := s.connect(4, "guest", lasting, as("guest", "guess")).connack.ReasonCode; code != 5 {
			t.Errorf("CONNACK %d for a wrong password", code)
		}
		s.connect(4, "guest", lasting, as("guest", "secret")).gets("public")
		s.stop()
		s.withUsers("former")
		s.connect(4, "former", lasting, as("former", "secret")).gets("no longer readable")
	})
}

func TestWillIsNotPublishedIfItsClientReturnsSoonAfterAPowerCut(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		disk := s.slowDisk()
		s.connect(5, "p", lasting, withWill("state", "gone", 30))
		next := s.afterPowerCut(disk, 0)
		next.start(true)
		time.Sleep(29 * time.Second)
		next.connect(5, "p", lasting)
		time.Sleep(time.Hour)
		next.Expect(t)
	})
}

func TestWillOfAPersistentSessionIsPublishedAfterAPowerCut(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		disk := s.slowDisk()
		s.withUsers("plc", "former")
		s.connect(5, "p", lasting, as("plc", "secret"), withWill("state", "gone", 30))
		s.connect(5, "f", lasting, as("former", "secret"), withWill("state", "no right", 0))
		next, began := s.afterPowerCut(disk, 0), time.Now()
		next.withUsers("plc")
		next.start(true)
		if next.Expect(t, "gone"); time.Since(began).Round(time.Second) != 30*time.Second {
			t.Errorf("published after %s", time.Since(began))
		}
		next.dropped("not-stored", 1)
	})
}

// commands is a local topic with one queue, of which Follow gives nothing before begin is closed.
type commands struct {
	bodies []string
	begin  chan struct{}
	end    int64
}

func (c commands) End(string) (ingest.Position, error) { return ingest.Position{c.end}, nil }

func (c commands) Follow(ctx context.Context, _ string, from ingest.Position, with ingest.Follower) error {
	<-c.begin
	for offset := from[0]; offset < int64(len(c.bodies)); offset++ {
		_ = with.Deliver([]message.Message{{QueueOffset: offset, Body: []byte(c.bodies[offset])}})
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestFeedResumesWhereItsSessionsLeftOff(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		topic := commands{bodies: []string{"before the start", "a"}, begin: make(chan struct{}), end: 1}
		s.o.Feeds, s.o.Topics = []Feed{{Topic: "commands", Publish: "valve"}}, topic
		l := s.connect(4, "l", lasting)
		l.subscribe("valve", 1)
		l.vanish()
		close(topic.begin)
		s.stop()
		s.o.Topics = commands{bodies: append(topic.bodies, "not fed before the stop"), begin: topic.begin, end: 3}
		s.connect(4, "l", lasting).gets("a", "not fed before the stop")
	})
}

func TestClientsAreToldWhenTheSessionStoreHangs(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		disk, recovered := s.faultyDisk(), make(chan struct{})
		defer close(recovered)
		l := s.connect(5, "l", lasting)
		disk.SetHook(func(faultfs.Op) *faultfs.Fault { <-recovered; return nil })
		l.sendSubscribe("t", 1)
		if code := s.connect(5, "new", lasting).connack.ReasonCode; code != 0x88 {
			t.Errorf("CONNACK has %#x", code)
		}
		l.answered(packets.DISCONNECT, 0, 0x89)
	})
}

func TestRejectedConnectKeepsTheDelayedWill(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		disk, began := s.faultyDisk(), time.Now()
		s.connect(5, "p", lasting, withWill("state", "gone", 30)).vanish()
		time.Sleep(10 * time.Second)
		disk.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC} })
		if code := s.connect(5, "p", lasting, withWill("state", "never accepted", 0)).connack.ReasonCode; code != 0x88 {
			t.Fatalf("CONNACK has %#x", code)
		}
		disk.SetHook(nil)
		time.Sleep(5 * time.Second)
		next := s.afterPowerCut(disk, 0)
		if s.Expect(t, "gone"); time.Since(began).Round(time.Second) != 30*time.Second {
			t.Errorf("published after %s", time.Since(began))
		}
		next.start(true)
		next.Expect(t, "gone")
	})
}

func TestClientsThatAStopDisconnectsDisplaceNoSession(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.o.MaxConnections = 1
		l := s.connect(4, "l", lasting)
		l.subscribe("t", 1)
		l.vanish()
		s.connect(4, "p", lasting).publish(1, 1, "t", "a")
		s.door.connections.beginStop() // the first step of a stop, which p outruns
		synctest.Wait()
		s.stop()
		s.connect(4, "l", lasting).gets("a")
	})
}

func TestExpiredMessagesYieldToNewOnesInAFullQueue(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.o.MaxQueued = 7 * overhead // three small messages for one subscriber
		p, l := s.connect(5, "p"), s.connect(5, "l", lasting)
		l.subscribe("t", 1)
		l.vanish()
		p.publish(1, 1, "t", "a")
		for range 2 {
			p.publish(1, 1, "t", "expires", func(r *request) { r.Properties.MessageExpiry = new(uint32(10)) })
		}
		time.Sleep(time.Minute)
		p.publish(1, 1, "t", "b")
		s.dropped("not-delivered", 0)
		s.connect(5, "l", lasting).gets("a", "b")
	})
}
