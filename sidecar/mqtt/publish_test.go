package mqtt

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

// slowly makes each Put take a second, and fail with err if the body "bad" is in it.
func (s *site) slowly(err error) {
	s.Before(func(_ context.Context, batch []message.Message) error {
		if time.Sleep(time.Second); slices.Contains(ingesttest.Bodies(batch), "bad") {
			return err
		}
		return nil
	})
}

func TestPipelinedPublishesAreStoredTogetherAndOnlyThenAcknowledgedInOrder(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.slowly(nil)
		p, listener, began := s.connect(4, "p"), s.connect(4, "l"), time.Now()
		listener.subscribe("#", 0)
		for id := range uint16(100) {
			p.publish(1, id+1, []string{"a", "alarm/b"}[id%2], "x")
		}
		p.raw(packets.PINGREQ<<4, 0)
		p.expect(packets.PINGRESP)
		p.silent()
		listener.silent()
		for id := range uint16(100) {
			p.answered(packets.PUBACK, id+1, 0)
		}
		if puts := time.Since(began) / time.Second; puts != 3 || len(s.Stored()) != 100 {
			t.Errorf("%d messages in %d puts, want the first alone and then one for each topic", len(s.Stored()), puts)
		}
	})
}

func TestPermanentRefusalIsAReasonCodeIn5AndNeverAPubackIn311(t *testing.T) {
	for err, code := range map[error]byte{protocol.Errorf(protocol.MessageIllegal, "no"): 0x83, errDenied: 0x87} {
		bubble(t, func(t *testing.T, s *site) {
			s.Fail(err)
			for qos, kind := range map[byte]byte{1: packets.PUBACK, 2: packets.PUBREC} {
				old, p := s.connect(4, "old"), s.connect(5, "new")
				old.publish(0, 0, "a", "x")
				old.silent()
				old.publish(qos, 7, "a", "x", retain)
				old.expect(hungUp)
				p.publish(qos, 7, "a", "x", retain)
				p.answered(kind, 7, code)
				p.subscribe("#", 0)
				p.silent()
			}
			s.dropped("refused", 4)
			s.dropped("not-stored", 2)
		})
	}
}

func TestFailedFlushIsNeverAcknowledged(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.Fail(errors.New("fsync: I/O error"))
		p := s.connect(5, "p")
		p.publish(1, 1, "a", "x")
		p.answered(packets.DISCONNECT, 0, 0x89)
	})
}

// offline has the topic alarms at the level upstream, which it does not reach in time.
type offline struct{ Ingest }

func (o offline) PutPrefix(ctx context.Context, c ingest.Client, topic string, m []ingest.Message) (int, []ingest.Stored, error) {
	n, stored, err := o.Ingest.PutPrefix(ctx, c, topic, m)
	for i := 0; i < n && topic == "alarms"; i++ {
		stored[i].Level, stored[i].Wanted = protocol.LevelFlushed, protocol.LevelUpstream
	}
	return n, stored, err
}

func TestAnswersWaitForTheUpstreamWhileStoringGoesOn(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		verdicts := make(chan bool)
		s.o.Ingest, s.o.Confirm = offline{s.o.Ingest}, func(ctx context.Context, _ string, _ ingest.Stored) (ok bool) {
			select {
			case ok = <-verdicts:
			case <-ctx.Done():
			}
			return ok
		}
		s.connect(4, "p", lasting).publish(2, 1, "alarm/x", "a")
		p := s.connect(4, "p", lasting)
		p.publish(2, 1, "alarm/x", "a", dup)
		p.publish(1, 2, "t", "b")
		p.publish(1, 3, "alarm/x", "c")
		p.publish(1, 4, "t", "d")
		time.Sleep(time.Hour)
		s.Expect(t, "a", "b", "c", "d")
		p.silent()
		verdicts <- true
		p.answered(packets.PUBREC, 1, 0)
		p.answered(packets.PUBACK, 2, 0)
		verdicts <- false
		p.expect(hungUp)
	})
}

func TestBadMessageInABurst(t *testing.T) {
	for _, version := range []byte{4, 5} {
		bubble(t, func(t *testing.T, s *site) {
			s.slowly(protocol.Errorf(protocol.MessageIllegal, "no"))
			p := s.connect(version, "p")
			for i, body := range []string{"a", "b", "bad", "c"} {
				p.publish(1, uint16(i+1), "t", body)
			}
			p.answered(packets.PUBACK, 1, 0)
			p.answered(packets.PUBACK, 2, 0)
			if version == 4 {
				p.expect(hungUp)
				s.Expect(t, "a", "b")
				return
			}
			p.answered(packets.PUBACK, 3, 0x83)
			p.answered(packets.PUBACK, 4, 0)
			s.Expect(t, "a", "b", "c")
		})
	}
}

func TestQoS2IsStoredOnceThoughItsConnectionIsReplacedMeanwhile(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.slowly(nil)
		s.connect(4, "p", lasting).publish(2, 9, "t", "a")
		p := s.connect(4, "p", lasting)
		p.publish(2, 9, "t", "a", dup)
		p.answered(packets.PUBREC, 9, 0)
		p.ack(packets.PUBREL, 9)
		p.answered(packets.PUBCOMP, 9, 0)
		p.publish(2, 9, "t", "b")
		p.answered(packets.PUBREC, 9, 0)
		s.Expect(t, "a", "b")
	})
}

func TestStopAnswersWhatHasArrivedAndPublishesWills(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.slowly(nil)
		p := s.connect(5, "p", lasting, withWill("state", "gone", 0))
		p.publish(1, 1, "t", "a")
		s.stop()
		p.answered(packets.PUBACK, 1, 0)
		p.answered(packets.DISCONNECT, 0, 0x8B)
		s.Expect(t, "a", "gone")
	})
}

func TestStuckStoreBoundsWhatIsReadAndDoesNotHoldUpAStop(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.Before(func(ctx context.Context, _ []message.Message) error { <-ctx.Done(); return ctx.Err() })
		p, read := s.connect(4, "p", withWill("state", "gone", 0)), 0
		began := time.Now()
		must(t, p.SetWriteDeadline(began.Add(time.Second)))
		for ; time.Since(began) == 0 && read < 8*maxPending; read += 100_000 {
			p.publish(1, 1, "t", strings.Repeat("x", 100_000))
		}
		if s.stop(); read > maxPending+200_000 || time.Since(began) > 6*time.Second {
			t.Errorf("%d bytes were read, and the stop took %s", read, time.Since(began))
		}
		p.expect(hungUp)
	})
}

func TestRateLimitSlowsDownAndRefusesNothing(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Ingest = s.Door(t, ingest.DoorSettings{Limits: ingest.Limits{Client: ingest.Rate{Messages: 10}}})
		p, began := s.connect(4, "p"), time.Now()
		for range 50 {
			p.publish(1, 1, "t", "x")
			p.answered(packets.PUBACK, 1, 0)
		}
		if took := time.Since(began).Round(time.Second); took != 4*time.Second {
			t.Errorf("took %s", took)
		}
	})
}

func TestRoutesAndAliases(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p := s.connect(5, "p")
		alias := func(pk *request) { pk.Properties.TopicAlias = new(uint16(1)) }
		p.publish(0, 0, "alarm/fire", "a", alias)
		s.door.Apply(Settings{Routes: []Route{{"+/fire", "fires"}}})
		p.publish(0, 0, "", "b", alias)
		p.publish(1, 1, "alarm/water", "c")
		p.answered(packets.PUBACK, 1, 0x90)
		if stored := s.Expect(t, "a", "b"); stored[0].Topic != "alarms" || stored[1].Topic != "fires" {
			t.Errorf("stored in %s and %s", stored[0].Topic, stored[1].Topic)
		}
	})
}

func TestFilters(t *testing.T) {
	for pair, want := range map[string]bool{
		"# a/b": true, "a/# a": true, "a/+/# a/b": true, "+/+ /a": true, "a/+ a/": true, "$x/# $x/a": true,
		"a/+ a": false, "a a/b": false, "+ a/b": false, "# $x": false, "a/# ab": false,
	} {
		filter, name, _ := strings.Cut(pair, " ")
		if matches(filter, name) != want {
			t.Errorf("%s: want %t", pair, want)
		}
		bubble(t, func(t *testing.T, s *site) {
			p := s.connect(4, "p")
			p.subscribe(filter, 0)
			s.door.fanOut(&publication{Name: name, Topic: "mqtt"}, sessionKey{})
			if synctest.Wait(); (len(p.came) == 1) != want {
				t.Errorf("%s: the subscriber got %d", pair, len(p.came))
			}
		})
	}
}

func TestPacketsConnectionsAndSilenceAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.MaxConnections, s.o.MaxPacket = 2, 1000
		p, mute := s.connect(5, "p"), s.dial(4)
		mute.silent()
		s.dial(4).expect(hungUp)
		mute.silent()
		mute.expect(hungUp)
		p.raw(packets.PUBLISH<<4, 0xff, 0xff, 0xff, 0x7f)
		p.answered(packets.DISCONNECT, 0, 0x95)
		if *p.connack.Properties.MaximumPacketSize != 1000 || s.door.Figures().TurnedAway != 2 {
			t.Errorf("told %d, figures %+v", *p.connack.Properties.MaximumPacketSize, s.door.Figures())
		}
	})
}

func FuzzPackets(f *testing.F) {
	f.Add([]byte("\x82\x06\x00\x01\x00\x00\x01a"), true)
	f.Add([]byte("\x82\x07\x00\x01\x00\x00\x01#\x02\x34\x07\x00\x01a\x00\x01\x00x\x50\x02\x00\x01\x62\x02\x00\x01\xe0\x01\x04"), true)
	f.Add([]byte("\x32\x07\x00\x01a\x00\x01\x00x"), false)
	f.Add([]byte("\x10\x13\x00\x04MQTT\x04\x04\x00\x00\x00\x01c\x00\x01w\x00\x01x\x40\x00"), false)
	f.Fuzz(func(t *testing.T, data []byte, connected bool) {
		bubble(t, func(_ *testing.T, s *site) {
			p := s.dial(5)
			if connected {
				p = s.connect(5, "p", lasting)
			}
			must(t, p.SetWriteDeadline(time.Now().Add(time.Second)))
			p.raw(data...)
			p.vanish()
			p = s.connect(5, "p")
			p.publish(1, 1, "t", "x")
			p.answered(packets.PUBACK, 1, 0)
		})
	})
}
