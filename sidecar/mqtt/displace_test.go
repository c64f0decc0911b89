package mqtt

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const day = 24 * time.Hour

func lastingFor(seconds uint32) option {
	return func(r *request) {
		r.connect.CleanStart = false
		r.Properties.SessionExpiryInterval = &seconds
	}
}

// subscribeAndLeave leaves a session without a limit of time.
func (s *site) subscribeAndLeave(id, filter string, options ...option) {
	p := s.connect(5, id, append(options, lastingFor(math.MaxUint32))...)
	p.subscribe(filter, 1)
	p.vanish()
}

// watchDisplaced returns a check of the clients whose sessions have a gap record so far.
func (s *site) watchDisplaced() (want func(ids ...string)) {
	var mu sync.Mutex
	var got []string
	s.o.Skipped = func(skip ingest.Skip) {
		mu.Lock()
		defer mu.Unlock()
		if skip.Cause == "sessions-lost" {
			got = append(got, skip.Source)
		}
	}
	return func(ids ...string) {
		s.t.Helper()
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(got, ids) {
			s.t.Fatalf("displaced %q, want %q", got, ids)
		}
	}
}

// publishUnits publishes a message that takes some units of max_queued, each of overhead bytes.
func (s *site) publishUnits(name string, units int, options ...option) {
	p := s.connect(5, "publisher")
	p.publish(1, 1, name, strings.Repeat("x", (units-1)*overhead)[min(len(name), (units-1)*overhead):], options...)
	p.answered(packets.PUBACK, 1, 0)
	p.vanish()
}

func TestSessionLastsAsLongAsItsClientAsks(t *testing.T) {
	fixture.Slow(t)
	for name, tt := range map[string]struct {
		version     byte
		asked, told uint32
		limit       time.Duration
		lasts       time.Duration // 0: longer than the test
	}{
		"MQTT 3":           {version: 4},
		"MQTT 3, limited":  {version: 4, limit: 5 * day, lasts: 5 * day},
		"three days":       {version: 5, asked: 3 * 86400, lasts: 3 * day},
		"a month":          {version: 5, asked: 30 * 86400, lasts: 30 * day},
		"forever":          {version: 5, asked: math.MaxUint32},
		"almost forever":   {version: 5, asked: math.MaxUint32 - 1},
		"forever, limited": {version: 5, asked: math.MaxUint32, told: 3 * 86400, limit: 3 * day, lasts: 3 * day},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, s *site) {
				s.faultyDisk()
				s.o.SessionExpiry = tt.limit
				l := s.connect(tt.version, "l", lastingFor(tt.asked))
				if tt.version == 5 && valueOf(l.connack.Properties.SessionExpiryInterval) != tt.told {
					t.Errorf("CONNACK has %s", l.connack.Properties)
				}
				l.subscribe("t", 1)
				l.vanish()
				s.connect(4, "p").publish(1, 1, "t", "a")
				time.Sleep(day)
				s.stop()
				time.Sleep(1000 * day) // or the clock is wrong
				s.start(true)
				if tt.lasts == 0 {
					time.Sleep(40 * day)
					s.connect(tt.version, "l", lasting).gets("a")
					return
				}
				time.Sleep(tt.lasts - day - time.Minute)
				s.dropped("not-delivered", 0)
				time.Sleep(2 * time.Minute)
				s.dropped("not-delivered", 1)
			})
		})
	}
}

func TestSessionThatAnEarlierReleaseCutToThreeDaysIsKept(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.faultyDisk()
		s.start(true)
		saved := s.door.store.Create("l", "", 72*time.Hour)
		saved.Subscribe(mqttstate.Subscription{Filter: "t", Options: 1})
		saved.Disconnect(72 * time.Hour)
		must(t, s.door.store.Sync(t.Context()))
		s.stop()
		s.start(true)
		time.Sleep(4 * day)
		s.connect(4, "p").publish(1, 1, "t", "a")
		s.connect(4, "l", lasting).gets("a")
	})
}

func TestSessionBeyondMaxConnectionsEndsWithAGapRecord(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.o.MaxConnections = 2
		displaced := s.watchDisplaced()
		for _, id := range []string{"a", "b", "c"} {
			s.subscribeAndLeave(id, "t")
		}
		displaced("a")
	})
}

func TestStaleSessionsGiveWayInMaxQueued(t *testing.T) {
	for _, filter := range []string{"new", "$share/g/new"} {
		bubble(t, func(t *testing.T, s *site) {
			s.faultyDisk()
			s.o.MaxQueued = 20 * overhead
			displaced := s.watchDisplaced()
			for _, id := range []string{"empty", "first", "second"} {
				s.subscribeAndLeave(id, id)
				time.Sleep(time.Hour)
			}
			s.publishUnits("first", 8)
			s.publishUnits("second", 4)
			time.Sleep(2 * day)
			s.stop()
			time.Sleep(1000 * day)
			s.subscribeAndLeave("new", filter)
			s.publishUnits("new", 9)
			s.dropped("not-delivered", 1)
			displaced()

			time.Sleep(day)
			s.publishUnits("new", 21) // which no session's end would let in
			s.dropped("not-delivered", 2)
			displaced()
			s.publishUnits("new", 9)
			s.dropped("not-delivered", 3)
			displaced("first")

			s.stop()
			for id, messages := range map[string]int{"empty": 0, "first": 0, "second": 1, "new": 1} {
				p := s.connect(5, id, lasting)
				synctest.Wait()
				if p.connack.SessionPresent == (id == "first") || len(p.came) != messages {
					t.Errorf("%s: session present %t, %d messages", id, p.connack.SessionPresent, len(p.came))
				}
			}
		})
	}
}

func TestNoSessionGivesWayToOneThatIsAbsentLonger(t *testing.T) {
	for _, filter := range []string{"old", "$share/g/old"} {
		bubble(t, func(_ *testing.T, s *site) {
			s.faultyDisk()
			s.o.MaxQueued = 20 * overhead
			displaced := s.watchDisplaced()
			s.subscribeAndLeave("old", filter)
			s.subscribeAndLeave("young", "young")
			s.publishUnits("old", 4)
			s.publishUnits("young", 4)
			time.Sleep(4 * day)
			s.publishUnits("old", 10)
			displaced()
			s.publishUnits("young", 10)
			displaced("old")
			s.dropped("not-delivered", 2)
		})
	}
}

func TestSharedQueueGivesWayOnlyWithAllItsMembers(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.faultyDisk()
		s.o.MaxQueued = 20 * overhead
		displaced := s.watchDisplaced()
		s.subscribeAndLeave("a", "$share/g/old")
		time.Sleep(2 * day)
		s.subscribeAndLeave("b", "$share/g/old")
		s.publishUnits("old", 10)
		time.Sleep(2 * day)
		s.subscribeAndLeave("new", "new")
		s.publishUnits("new", 11)
		displaced()
		time.Sleep(2 * day)
		s.publishUnits("new", 11)
		displaced("a", "b")
		s.dropped("not-delivered", 2)
	})
}

func TestExpiredMessagesGoBeforeTheirSession(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.faultyDisk()
		s.o.MaxQueued = 20 * overhead
		displaced := s.watchDisplaced()
		s.subscribeAndLeave("old", "old")
		s.publishUnits("old", 10, func(r *request) { r.Properties.MessageExpiry = new(uint32(10)) })
		time.Sleep(4 * day)
		s.subscribeAndLeave("new", "new")
		s.publishUnits("new", 11)
		displaced()
		s.dropped("not-delivered", 0)
	})
}

// A subscription holds the lock of the retained messages while it queues them, and the will needs that lock.
func TestSessionThatGivesWayPublishesItsWill(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.faultyDisk()
		s.o.MaxQueued = 20 * overhead
		s.o.MaxRetained = 20 * overhead
		displaced := s.watchDisplaced()
		s.subscribeAndLeave("old", "old", withWill("alarm/old", "gone", math.MaxUint32))
		s.publishUnits("old", 10)
		s.publishUnits("new", 11, retain)
		time.Sleep(4 * day)
		watcher, l := s.connect(4, "watcher"), s.connect(4, "new")
		watcher.subscribe("alarm/old", 0)
		l.subscribe("new", 1)
		l.expect(packets.PUBLISH)
		watcher.gets("gone")
		displaced("old")
	})
}

func TestStaleSessionsGiveWayToSubscriptions(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.faultyDisk()
		displaced := s.watchDisplaced()
		s.connect(4, "without", lasting).vanish()
		s.subscribeAndLeave("first", "a")
		s.subscribeAndLeave("second", "b")
		others := maxTreeBytes - s.door.tree.bytes.Load()
		s.door.tree.bytes.Add(others)
		defer s.door.tree.bytes.Add(-others)
		l := s.connect(5, "new")
		if code := l.subscribe("c", 0); code != byte(codeQuotaExceeded) {
			t.Errorf("before any session is stale: %#x", code)
		}
		time.Sleep(staleAfter + time.Second)
		if code := l.subscribe("c", 0); code != 0 {
			t.Errorf("afterwards: %#x", code)
		}
		displaced("first")
	})
}

func TestStaleSessionsGiveWayToQoS2Messages(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.faultyDisk()
		displaced := s.watchDisplaced()
		begin := func(id string, count uint16) *peer {
			p := s.connect(4, id, lasting)
			for n := range count {
				p.publish(2, n+1, "t", fmt.Sprint(n))
				p.answered(packets.PUBREC, n+1, 0)
			}
			return p
		}
		begin("without", 0).vanish()
		begin("old", 1).vanish()
		time.Sleep(4 * day)
		const others = maxReceipts - minReceipts - 1
		s.door.receipts.Add(others)
		defer s.door.receipts.Add(-others)
		begin("new", minReceipts+1)
		displaced("old")
	})
}
