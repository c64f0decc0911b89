package lanes

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

// stuck starts with 3 messages forwarded and 5 in a black hole.
func (s *site) stuck() {
	s.start()
	s.put("t", "", 3)
	s.drained()
	s.core.behave(silent)
	s.put("t", "", 5)
}

// rename changes the settings to another upstream.
func (s *site) rename() *far {
	s.settings = Settings{[]lanerule.Rule{{Topics: []string{"*"}, Upstream: "new"}}, map[string]Upstream{}}
	return s.add("new")
}

func (s *site) wantOrphans(text string) {
	s.t.Helper()
	want(s.t, "orphans", fmt.Sprint(s.Status().Orphans), text)
}

func TestSenderIsReplacedUnderABacklog(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.stuck()
		pass(10 * time.Minute)
		next := s.add("core")
		s.reload()
		pass(time.Second)
		want(t, "messages", next.seen().stored, 5)
		want(t, "running, old and new", [2]int{s.core.seen().runs, next.seen().runs}, [2]int{0, 1})
	})
}

func TestRemovalNeedsATransfer(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.stuck()
		next := s.rename()
		want(t, "refused", s.Check(s.settings) != nil, true)
		_, err := s.Transfer("core", "new")
		s.must(err)
		s.put("t", "", 1)
		s.put("later", "", 1)
		s.reload()
		s.drained()
		want(t, "messages", next.seen().stored, 7)
		s.wantOrphans("[]")
	})
}

func TestDiscardAccountsForAllUpToTheRemoval(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.stuck()
		_, err := s.Discard(t.Context(), "core", false)
		s.must(err)
		s.put("t", "", 1)
		s.rename()
		s.reload()
		want(t, "discarded", s.lost(streams.Discarded), 6)
		s.wantOrphans("[]")
	})
}

// lateQueues is a file system on which no queue's file can be created before a time.
type lateQueues struct {
	segment.FS
	from time.Time
}

func (l lateQueues) Create(name string) (segment.File, error) {
	if strings.Contains(name, "consumequeue") && time.Now().Before(l.from) {
		return nil, syscall.EMFILE
	}
	return l.FS.Create(name)
}

func TestDiscardIncludesMessagesThatAreNotDispatchedYet(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.fs, s.unpacked = lateQueues{s.fs, time.Now().Add(500 * time.Millisecond)}, true
		s.core.behave(silent)
		s.start()
		const messages = 5
		s.accept("t", "", messages)
		pass(time.Millisecond)
		if s.spool.Queue("t", 0).DispatchedMax() == messages {
			t.Fatal("all messages are dispatched")
		}
		n, err := s.Discard(t.Context(), "core", false)
		s.must(err)
		want(t, "messages", n, messages)
		want(t, "discarded", s.lost(streams.Discarded), messages)
	})
}

func TestDrainedUpstreamLeavesNoOrphan(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.stuck()
		s.core.behave(nil)
		_, err := s.Drain(t.Context(), "core")
		s.must(err)
		want(t, "messages", s.core.seen().stored, 8)
		s.rename()
		s.reload()
		s.wantOrphans("[{core t 0}]") // for a roll-back
		pass(graceTime + time.Minute)
		s.wantOrphans("[]")
	})
}

func TestMessagesAfterADrainStayAsAnOrphan(t *testing.T) {
	for role, brokerID := range map[string]string{"sidecar": "", "broker": "broker-a-1"} {
		for how, change := range map[string]func(*site){"reload": (*site).reload, "restart": func(s *site) { s.stop(); s.start() }} {
			t.Run(role+", "+how, func(t *testing.T) {
				simulate(t, func(t *testing.T, s *site) {
					s.brokerID = brokerID
					s.start()
					s.put("t", "", 3)
					_, err := s.Drain(t.Context(), "core")
					s.must(err)
					s.core.behave(silent)
					s.put("t", "", 5)
					s.rename()
					change(s)
					s.wantOrphans("[{core t 5}]")
					pass(2 * graceTime)
					s.wantOrphans("[{core t 5}]")

					_, err = s.Discard(t.Context(), "core", true)
					s.must(err)
					want(t, "discarded", s.lost(streams.Discarded), 5)
					s.wantOrphans("[]")
				})
			})
		}
	}
}

func TestOrphansAreKeptListedAndCanBeDiscarded(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.stuck()
		s.put("u", "", 2)
		s.settings.Rules[0].Topics = []string{"u"}
		s.reload()
		pass(2 * graceTime)
		s.stop()
		s.start()
		s.wantOrphans("[{core t 5}]")
		_, err := s.Discard(t.Context(), "core", true)
		s.must(err)
		want(t, "discarded", s.lost(streams.Discarded), 5)
		want(t, "the other topic's backlog", s.lane("u").Backlog, 2)
		s.wantOrphans("[]")
	})
}

func TestNoTransferToALaneThatHadAFilter(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.alarmsToSpare()
		refused := func(when string) {
			t.Helper()
			_, err := s.Transfer("core", "spare")
			want(t, "refused "+when, err != nil, true)
		}
		refused("with the filter")
		s.settings.Rules[1].Filter = ""
		s.reload()
		refused("without it") // its cursor is past the readings
		s.settings.Rules = s.settings.Rules[:1]
		s.reload()
		pass(2 * graceTime)
		refused("without a cursor") // the broker's is
	})
}
