package edge

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// backUp returns a function that starts a new copy of the site as it is now.
func (s *site) backUp() (restore func() *site) {
	s.crash()
	backup := s.t.TempDir()
	must(s.t, os.CopyFS(backup, os.DirFS(s.dir)))
	s.start()
	return func() *site {
		dir := s.t.TempDir()
		must(s.t, os.CopyFS(dir, os.DirFS(backup)))
		return newSite(s.t, s.route.Load(), dir)
	}
}

func TestRollbackRepeatsNoBacklog(t *testing.T) {
	fixture.Slow(t)
	for _, backlog := range []int{0, 1, 3, 1024, 1100} { // the broker lists runs of 1024
		t.Run(fmt.Sprint(backlog), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s, c := pair(t)
				want := strings.Repeat("b ", backlog)
				s.put(want)
				restore := s.backUp()
				for _, words := range []string{"x y", "short", "same length", "more than before"} {
					s.put(words)
					s.send(0, backlog+len(strings.Fields(words)))
					s.restart() // before the forwarder's cursor is saved
					s.send(0, backlog+len(strings.Fields(words)))
					c.has(want + words)
					s.crash()
					s, want = restore(), want+words+" "
				}
			})
		})
	}
}

func TestBackupOfARestoredStoreRepeatsNothing(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, c := pair(t)
		s.put("a")
		restore := s.backUp()
		s.put("x")
		s.send(0, 2)
		s = restore()
		s.put("b")
		restore = s.backUp()
		s.put("y")
		s.send(0, 3)
		s = restore()
		s.put("c")
		s.send(0, 3)
		c.has("a x b y c")
	})
}

func TestCopiesThatTakeTurnsLoseNothing(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a, c := pair(t)
		a.put("s t")
		b := a.backUp()()
		a.put("a1 a2")
		b.put("b1 b2 b3")
		a.send(0, 1)
		b.send(0, 4)
		a.restart()
		c.loseAnswer(protocol.TallyLanded)
		_ = a.fail(1, 3)
		a.send(1, 3)
		b.send(4, 5)
		a.send(3, 4)
		c.has("s t b1 b2 a1 b3 a2")

		must(t, a.spool.DeleteTopic(orders.Topic))
		a.put("new1 new2")
		a.send(1, 2) // at the offset that was shared
		c.has("s t b1 b2 a1 b3 a2 new2")
	})
}

func TestBacklogThatCannotBeComparedIsSentAndReported(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, c := pair(t)
		s.put("a")
		restore := s.backUp()
		s.put("x")
		s.send(0, 2)
		c.refuse(protocol.TallyLanded, protocol.SystemError)
		s = restore()
		s.send(0, 1)
		c.has("a x a")
		s.reports("new-epoch 0-2")
	})
}
