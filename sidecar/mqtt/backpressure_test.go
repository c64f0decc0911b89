package mqtt

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// withRoom makes the local topic mqtt refuse a batch with err unless the result, a number of messages, allows it.
func (s *site) withRoom(err error) *atomic.Int64 {
	room := new(atomic.Int64)
	s.Before(func(_ context.Context, batch []message.Message) error {
		if name, _ := message.Property(batch[0].Properties, mqttprops.Topic); bytes.HasPrefix(name, []byte("alarm/")) {
			return nil
		}
		if room.Load() < int64(len(batch)) {
			return err
		}
		room.Add(-int64(len(batch)))
		return nil
	})
	return room
}

func keepAlive(seconds uint16) option { return func(r *request) { r.connect.KeepAlive = seconds } }

func (p *peer) ping() {
	p.t.Helper()
	p.raw(packets.PINGREQ<<4, 0)
	p.expect(packets.PINGRESP)
}

func TestTemporaryRefusalDelaysAcknowledgementsAndKeepsTheOrder(t *testing.T) {
	for _, err := range []error{errFull, protocol.Busy("the disk has stalled")} {
		for _, version := range []byte{4, 5} {
			for qos, kind := range map[byte]byte{1: packets.PUBACK, 2: packets.PUBREC} {
				bubble(t, func(t *testing.T, s *site) {
					room, p, l := s.withRoom(err), s.connect(version, "p", lasting, keepAlive(60)), s.connect(4, "l")
					l.subscribe("t", 0)
					var bodies []string
					for id := range uint16(12) {
						bodies = append(bodies, fmt.Sprint(id))
						p.publish(qos, id+1, "t", bodies[id])
					}
					for first := uint16(0); first < 12; first += 3 {
						time.Sleep(time.Minute)
						p.ping()
						p.silent()
						room.Store(3)
						for id := first; id < first+3; id++ {
							p.answered(kind, id+1, 0)
						}
						l.gets(bodies[first : first+3]...)
					}
					s.Expect(t, bodies...)
					s.dropped("refused", 0)
				})
			}
		}
	}
}

func TestBlockedClientStillSubscribesReceivesAndGetsEarlierAcknowledgements(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		room, p := s.withRoom(errFull), s.connect(5, "p")
		p.raw(append(append5(nil, &packets.Publish{QoS: 1, PacketID: 7, Topic: "alarm/a", Payload: []byte("a")}),
			append5(nil, &packets.Publish{QoS: 1, PacketID: 8, Topic: "t", Payload: []byte("b")})...)...)
		p.answered(packets.PUBACK, 7, 0)
		p.publish(0, 0, "t", "c")
		p.subscribe("alarm/#", 1)
		s.connect(4, "other").publish(1, 1, "alarm/b", "command")
		p.gets("command")
		room.Store(2)
		p.answered(packets.PUBACK, 8, 0)
		s.Expect(t, "a", "command", "b", "c")
	})
}

func TestQoS0IsDroppedFromAFullSpoolAndStillDelivered(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.Fail(errFull)
		p := s.connect(4, "p")
		p.subscribe("t", 0)
		p.publish(0, 0, "t", "a", retain)
		p.gets("a")
		s.retains("t", "a")
		s.dropped("not-stored", 1)
	})
}

func TestBlockedMessageIsStoredOnceWhenItsConnectionEnds(t *testing.T) {
	for name, end := range map[string]func(*site, *peer){
		"closed":     func(_ *site, p *peer) { p.vanish() },
		"taken over": func(*site, *peer) {},
		"silent":     func(_ *site, p *peer) { p.answered(packets.DISCONNECT, 0, 0x8D) },
		"stopped":    func(s *site, p *peer) { s.stop(); p.answered(packets.DISCONNECT, 0, 0x8B) },
	} {
		for qos, kind := range map[byte]byte{1: packets.PUBACK, 2: packets.PUBREC} {
			t.Run(fmt.Sprint(name, qos), func(t *testing.T) {
				bubble(t, func(t *testing.T, s *site) {
					room, p := s.withRoom(errFull), s.connect(5, "p", lasting, keepAlive(10))
					p.publish(qos, 1, "t", "a")
					time.Sleep(5 * time.Second)
					end(s, p)
					p = s.connect(5, "p", lasting)
					p.publish(qos, 1, "t", "a", dup)
					room.Store(5)
					p.answered(kind, 1, 0)
					time.Sleep(time.Minute)
					s.Expect(t, "a")
				})
			})
		}
	}
}

func TestStopDuringARateLimitSendsNoReasonCode(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Ingest = s.Door(t, ingest.DoorSettings{Limits: ingest.Limits{Client: ingest.Rate{Bytes: 1}}})
		p := s.connect(5, "p")
		p.publish(1, 1, "t", "half a minute of the rate limit")
		p.answered(packets.PUBACK, 1, 0)
		p.publish(1, 2, "t", "b")
		s.stop()
		p.answered(packets.DISCONNECT, 0, 0x8B)
	})
}

func TestClientThatIsNotReadGetsPingResponsesAndIsNoticedWhenItCloses(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.withRoom(errFull)
		p := s.connect(4, "p", keepAlive(2), withWill("alarm/p", "gone", 0))
		go func() { _, _ = p.Write(bytes.Repeat(encodePublish(1, []byte("x")), overflow)) }()
		for range 100 {
			began := time.Now()
			if p.expect(packets.PINGRESP); time.Since(began) > time.Second {
				t.Fatalf("no PINGRESP for %s", time.Since(began))
			}
		}
		if used := s.door.o.Budget.Used(); used > 2*maxPending {
			t.Errorf("%d bytes are held", used)
		}
		p.vanish()
		began := time.Now()
		if s.Expect(t, "gone"); time.Since(began) > 2*time.Second {
			t.Errorf("the will came after %s", time.Since(began))
		}
	})
}

func TestBlockedClientsHoldNoWorkerAndYieldTheirMemory(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Budget = membudget.WithInput(1 << 20)
		s.withRoom(errFull)
		large := strings.Repeat("x", 400<<10)
		p := s.connect(5, "large")
		p.publish(1, 1, "t", large)
		time.Sleep(time.Minute)
		p.silent()
		s.door.storers.mu.Lock()
		if s.door.storers.idle != s.door.storers.workers {
			t.Error("a blocked message holds a worker")
		}
		s.door.storers.mu.Unlock()
		other := s.connect(5, "other")
		other.publish(1, 1, "alarm/a", large)
		other.answered(packets.PUBACK, 1, 0)
		p.answered(packets.DISCONNECT, 0, 0x89)
	})
}
