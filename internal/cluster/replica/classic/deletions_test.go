package classic

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestRecreatedTopicsGetOnlyTheirNewMessages(t *testing.T) {
	fixture.Slow(t)
	for _, live := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
			m := startMaster(t)
			m.edit(func() {
				for _, queue := range []int32{0, 1, 3, 0, 1} {
					m.log.add(t, "orders", queue, "old")
				}
			})
			recreate := func() {
				m.edit(func() {
					m.log.deleteTopic("orders")
					for i, queue := range []int32{2, 0, 1, 2} { // the old topic never used queue 2
						m.log.add(t, "orders", queue, fmt.Sprint("new", i))
					}
				})
			}
			s := newSlave(t, m)
			if live {
				must(t, s.follow(recreate))
			} else {
				recreate()
				must(t, s.follow())
			}
			for _, when := range []string{"while following", "after a restart"} {
				for queue, want := range [][]string{{"new1"}, {"new2"}, {"new0", "new3"}, nil} {
					if got := bodies(t, s.o.Spool, "orders", int32(queue)); !slices.Equal(got, want) {
						t.Errorf("live %t, %s: queue %d has %v, want %v", live, when, queue, got, want)
					}
				}
				must(t, s.stopSpool())
				s = newSlaveOn(t, m, segment.OS(), s.o.Dir)
				must(t, s.follow())
			}
		})
	}
}

func TestRestartOfAnExpiredQueueKeepsTheOthers(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			m.log.add(t, "orders", 0, "first")
			m.log.add(t, "orders", 1, "expires")
			m.log.fill(t, "orders", 100)
		})
		s := newSlave(t, m)
		must(t, s.follow())
		m.edit(func() {
			m.start = testSegment
			delete(m.log.next, queueKey{"orders", 1})
			m.log.add(t, "orders", 1, "again")
		})
		must(t, s.follow())
		if got := bodies(t, s.o.Spool, "orders", 1); !slices.Equal(got, []string{"again"}) {
			t.Errorf("the restarted queue has %v", got)
		}
		if got := bodies(t, s.o.Spool, "orders", 0); len(got) < 40 {
			t.Errorf("the other queue has only %d messages", len(got))
		}
	})
}

func TestOnlyTopicsThatTheMasterDeletedAreDeleted(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			for _, topic := range []string{"orders", "unlisted", "deleted"} {
				m.log.add(t, topic, 0, "message")
			}
			m.log.deleteTopic("deleted")
		})
		s := newSlave(t, m)
		must(t, s.follow())
		for topic, want := range map[string]int{"orders": 1, "unlisted": 1, "deleted": 0} {
			if got := bodies(t, s.o.Spool, topic, 0); len(got) != want {
				t.Errorf("topic %s has %v", topic, got)
			}
		}
	})
}

// A complete slave may be promoted at once, so no later poll can be relied on.
func TestCompleteSlaveHasNoDeletedTopic(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			m.log.add(t, "deleted", 0, "message")
			m.log.deleteTopic("deleted")
			m.sendLimit = 1 // the tables are read before the slave has a record
		})
		s := newSlave(t, m)
		progress := s.o.Progress
		s.o.Progress = func(masterEnd int64, complete bool) {
			if complete {
				must(t, s.o.Spool.AwaitDispatch(t.Context()))
				if got := bodies(t, s.o.Spool, "deleted", 0); len(got) > 0 {
					t.Errorf("the slave is complete, and the deleted topic has %v", got)
				}
			}
			progress(masterEnd, complete)
		}
		must(t, s.follow(func() { m.edit(func() { m.sendLimit = 0 }) }))
		if !s.complete {
			t.Error("the slave is not complete")
		}
	})
}

// Apache sends a record to its slaves before it is in its queue, which until then looks deleted.
func TestTopicNewerThanTheTablesIsNotDeleted(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() { m.log.add(t, "orders", 0, "message"); m.sendLimit = 1 })
		s := newSlave(t, m)
		must(t, s.follow(func() {
			m.edit(func() {
				m.topics["new"] = protocol.TopicConfig{TopicName: "new"}
				m.log.add(t, "new", 0, "message")
				delete(m.log.next, queueKey{"new", 0})
				m.sendLimit = 0
			})
		}))
		if got := bodies(t, s.o.Spool, "new", 0); len(got) != 1 || !s.complete {
			t.Errorf("the new topic has %v; complete: %t", got, s.complete)
		}
	})
}

func TestSlaveIsIncompleteWhileItCannotAskAboutDeletions(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			m.log.add(t, "deleted", 0, "message")
			m.log.deleteTopic("deleted")
			m.denied = protocol.GetMaxOffset
		})
		s := newSlave(t, m)
		must(t, s.follow(func() {
			if len(s.changed) > 0 || s.complete {
				t.Errorf("the slave installed %v; complete: %t", s.changed, s.complete)
			}
			m.edit(func() { m.denied = 0 })
		}))
		if got := bodies(t, s.o.Spool, "deleted", 0); len(got) > 0 || !s.complete {
			t.Errorf("the deleted topic has %v; complete: %t", got, s.complete)
		}
	})
}
