package lanes

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

var errUnavailable = fmt.Errorf("%w: web responds with 503 Service Unavailable", forward.ErrUnavailable)

// failingAtBad stores the messages before the first one that has the property "bad".
func failingAtBad(err error) behaviour {
	return func(b forward.Batch) (int, int, error) {
		i := slices.IndexFunc(b.Messages, func(m message.Message) bool {
			_, bad := m.Property("bad")
			return bad
		})
		if i < 0 {
			return taking(b)
		}
		return i, i, err
	}
}

func (s *site) skip(topic string, offset int64) (Skipped, error) {
	return s.Skip(s.t.Context(), SkipOrder{Upstream: "core", Topic: topic, Queue: new(int32), Offset: &offset})
}

func (s *site) mustSkip(topic string, offset int64) Skipped {
	s.t.Helper()
	done, err := s.skip(topic, offset)
	s.must(err)
	pass(time.Second)
	return done
}

func wantSubstrings(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			t.Errorf("%v lacks %q", got, part)
		}
	}
}

func TestSkipTakesOnlyTheNamedMessage(t *testing.T) {
	for _, failure := range []error{errUnavailable, errSilence} {
		simulate(t, func(t *testing.T, s *site) {
			s.core.behave(failingAtBad(failure))
			s.start()
			s.put("t", "", 2, "bad", "1")
			s.put("t", "", 5)
			pass(5 * time.Minute)
			wantSubstrings(t, s.Status().Problems(), "skip core --topic t --queue 0 --offset 0")
			s.mustSkip("t", 0)
			pass(5 * time.Minute)
			for _, offset := range []int64{0, 2} {
				_, err := s.skip("t", offset)
				wantSubstrings(t, err, "nothing was skipped", "--offset 1")
			}
			s.mustSkip("t", 1)
			want(t, "delivered", len(s.core.of("t")), 5)
			want(t, "dead letters", s.letters.Status().Messages, 2)
			want(t, "problems", len(s.Status().Problems()), 0)
			_, err := s.Skip(t.Context(), SkipOrder{Upstream: "core"})
			want(t, "nothing blocks", errors.Is(err, ErrNotBlocked), true)
		})
	}
}

func TestSkipNeedsOneMessageAndSpaceForIt(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(refusing)
		s.start()
		s.letters.Apply(deadletters.Settings{MaxMessages: 1})
		s.put("a", "", 1)
		s.put("b", "", 1)
		pass(2 * time.Minute)
		want(t, "command for a refused connection", s.Status().Problems()[0].Command, "")
		_, err := s.Skip(t.Context(), SkipOrder{Upstream: "core"})
		wantSubstrings(t, err, "several", "oldest of 2")
		s.mustSkip("a", 0)
		_, err = s.skip("b", 0)
		want(t, "full", errors.Is(err, deadletters.ErrFull), true)
		want(t, "state", s.lane("b").State, Offline)
		s.core.behave(nil)
		s.drained()
		want(t, "delivered", len(s.core.of("b")), 1)
	})
}

func TestSkipBlocksTheKey(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Poison: streams.BlockKey}
		s.core.behave(failingAtBad(errUnavailable))
		s.start()
		s.put("t", "a", 1, "bad", "1")
		s.put("t", "a", 2)
		s.put("t", "b", 3)
		pass(time.Minute)
		want(t, "blocks its key", s.mustSkip("t", 0).BlocksKey, true)
		want(t, "delivered", len(s.core.of("t")), 3)
		want(t, "held", s.lane("t").Held, 2)
	})
}

func TestSkipOnTheLiveTrack(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.limit(Profile{Rate: 5000})
		s.start()
		s.offline(func() { s.put("t", "old", 2000) })
		s.core.behave(failingAtBad(errUnavailable))
		s.put("t", "new", 1, "bad", "1")
		s.put("t", "new", 3)
		pass(10 * time.Second)
		want(t, "track", blockersOf("core", s.activeLanes())[0].track, liveTrack)
		s.mustSkip("t", 2000)
		want(t, "live messages", len(s.core.of("t", "new")), 3)
		s.drained()
		want(t, "delivered", len(s.core.of("t")), 2003)
	})
}

func TestSkipOfAMessageThatIsCutOff(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		c := &cutting{far: s.core, link: link.Wrap(busyNetwork{}, nil)}
		s.tune(func(u *Upstream) { u.Sender = c })
		s.start()
		core := s.plan.Load().schedulers["core"]
		core.mu.Lock()
		core.sender.Load().Link = c.link
		core.mu.Unlock()
		var b spool.Batch
		_, err := b.Add(s.spool.Queue("t", 0), &message.Message{Body: make([]byte, 60_000)})
		s.must(err)
		s.must(s.spool.Append(&b))
		s.put("t", "", 3)
		pass(10 * time.Minute)
		want(t, "command", s.Problems()[0].Command, "sluice upstream skip core --topic t --queue 0 --offset 0")
		s.mustSkip("t", 0)
		want(t, "delivered", len(s.core.of("t")), 3)
		want(t, "problems", len(s.Problems())+len(s.Status().Problems()), 0)
	})
}

func TestSkipSparesATopicThatWasCreatedAgain(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(refusing)
		s.start()
		s.put("t", "", 1)
		pass(time.Minute)
		s.must(s.spool.DeleteTopic("t"))
		s.put("t", "", 1)
		pass(time.Minute)
		_, err := s.skip("t", 0)
		wantSubstrings(t, err, "nothing was skipped", "--offset 0 --generation ")
	})
}

func TestPowerCutAtEachStepOfASkip(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		disk, dir := s.fragile(), t.TempDir()
		s.core.behave(refusing)
		s.start()
		s.put("t", "", 3)
		pass(time.Minute)
		var mu sync.Mutex
		var images []string
		cut := func(faultfs.Op) *faultfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			image := filepath.Join(dir, fmt.Sprint(len(images)))
			images = append(images, image)
			want(t, "error of a cut", disk.Crash(rand.New(rand.NewPCG(uint64(len(images)), 0)), image), nil)
			return nil
		}
		disk.SetHook(cut)
		_, err := s.skip("t", 0)
		s.must(err)
		mu.Lock()
		returned := len(images)
		mu.Unlock()
		cut(faultfs.Op{})
		pass(5 * time.Second)
		disk.SetHook(nil)
		for i, image := range images {
			s.stop()
			s.dir, s.core = image, s.add("core")
			s.fragile()
			s.start()
			s.drained()
			letters := s.letters.Status().Messages
			want(t, "delivered messages and dead letters", len(s.core.of("t"))+letters, 3)
			if i >= returned {
				want(t, "dead letters after the command", letters, 1)
			}
		}
	})
}
