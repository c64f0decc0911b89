package damage

import (
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// A history is the files of a site after its first round of work, and after its last: while it runs, and after a stop.
type history struct {
	earlier, killed, stopped image
	elapsed                  time.Duration
}

func populate(t *testing.T) history {
	var h history
	fixture.Bubble(t, func(t *testing.T) {
		s, began := &site{t: t, root: t.TempDir(), network: memnet.New()}, time.Now()
		for round := range rounds {
			h.earlier = h.stopped
			s.startCore()
			s.startEdge()
			s.work(round)
			synctest.Wait()
			h.killed = readImage(t, s.root)
			s.core.Stop()
			s.send(s.connect(edgeAddr), "readings", "backlog")
			s.edge.Stop()
			h.stopped = readImage(t, s.root)
		}
		h.elapsed = time.Since(began)
	})
	return h
}

// restart runs a site on an image, and returns what users see, and the problems in its status.
func (h *history) restart(t *testing.T, im image) (seen map[string]string, problems []string) {
	fixture.Bubble(t, func(t *testing.T) {
		s := &site{t: t, root: t.TempDir(), network: memnet.New()}
		im.write(t, s.root)
		time.Sleep(h.elapsed)
		s.startCore()
		s.startEdge()
		seen, problems = s.observe(), s.problems()
	})
	return seen, problems
}

// sampled reports whether a trial runs. With SPOOL_SWEEP set, all do.
func sampled(trial string) bool {
	return os.Getenv("SPOOL_SWEEP") != "" || crc32.ChecksumIEEE([]byte(trial))%stride == 0
}

const stride = 17

// losses are the codes of the problems that admit a loss.
var losses = []string{"state-lost", "messages-lost", "dead-letters-damaged"}

func TestDamageToAnyFileIsHarmlessOrReported(t *testing.T) {
	h := populate(t)
	for end, whole := range map[string]image{"killed": h.killed, "stopped": h.stopped} {
		want, usual := h.restart(t, whole)
		if !slices.Equal(usual, []string{"dead-letters"}) || !strings.Contains(want["readings"], "30sr1") {
			t.Fatalf("%s: the undamaged site has the problems %q, and shows %q", end, usual, want)
		}
		for _, name := range slices.Sorted(maps.Keys(whole)) {
			for kind, damage := range damages {
				im, trial := maps.Clone(whole), end+" "+name+" "+kind
				damage(im, h.earlier, name)
				if f, exists := im[name]; exists && f.equal(whole[name]) || !sampled(trial) {
					continue
				}
				t.Run(trial, func(t *testing.T) {
					got, problems := h.restart(t, im)
					reported := slices.ContainsFunc(problems, func(p string) bool { return slices.Contains(losses, p) })
					if list := differences(want, got); len(list) > 0 && !reported {
						t.Errorf("the status has only %q, but\n%s", problems, strings.Join(list, "\n"))
					}
				})
			}
		}
	}
}
