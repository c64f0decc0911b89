package tail

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func TestKillRepeatsNoLineWhateverBecomesOfTheFile(t *testing.T) {
	for name, change := range map[string]func(h *host){
		"nothing":      func(*host) {},
		"renamed":      (*host).rename,
		"copytruncate": (*host).copyTruncate,
		"compressed":   func(h *host) { h.rename(); h.compress("app.log.1", func() {}) },
		"replaced":     func(h *host) { h.write("new", h.content("app.log")); h.move("new", "app.log") },
		"days later":   func(h *host) { h.fileTime, h.ahead = h.fileTime.Add(1000*time.Hour), 1000*time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, "*.log")
			h.write("app.log", "same\nsame\n")
			h.read()
			h.write("app.log", "unread\n")
			h.kill()
			change(h)
			h.write("app.log", "new\n")
			h.expect("same", "same", "unread", "new")
			h.kill()
			h.expect("same", "same", "unread", "new")
			if h.stop(); len(h.cursors) != 0 {
				t.Errorf("%d cursors are left after a save", len(h.cursors))
			}
			h.expectGaps()
		})
	}
}

func TestKillAfterLinesThatTheCopyLacksRepeatsNoLine(t *testing.T) {
	for _, compress := range []bool{false, true} {
		h := newHost(t, "*.log")
		h.tick = time.Second
		h.write("app.log", "a\n")
		h.read()
		h.write("app.log", "b\n")
		h.copy()
		h.write("app.log", "between copy and truncation\n")
		h.read()
		h.kill()
		if h.truncate(); compress {
			h.compress("app.log.1", func() {})
		}
		h.write("app.log", "c\n")
		h.expect("a", "b", "between copy and truncation", "c")
		h.expectGaps()
	}
}

func TestCheckpointOfContentThatAPowerCutTookSkipsNoLine(t *testing.T) {
	for _, line := range []string{"c", "longer than what is lost"} {
		for _, clock := range []time.Duration{time.Second, -time.Hour} {
			h := newHost(t, "*.log")
			h.write("app.log", "a\n")
			h.read()
			var flushed int64
			h.door.flush = func(f *os.File) error {
				s, err := statusOfOpen(f)
				flushed = s.size
				return err
			}
			h.write("app.log", "b\n")
			h.read()
			h.must(h.door.save(t.Context()))
			h.write("app.log", "not flushed\n")
			h.read()
			h.kill()
			h.must(os.Truncate(h.path("app.log"), flushed))
			h.tick = clock
			h.write("app.log", line+"\n")
			h.expect("a", "b", "not flushed", line)
			h.expectGaps("file-vanished 0")
		}
	}
}

func TestCheckpointOutlastsSavesUntilItsFileIsBack(t *testing.T) {
	h := newHost(t, "*/*.log")
	h.write("mount/app.log", "a\n")
	h.read()
	h.kill()
	h.move("mount", ".unmounted")
	h.o.Sources[0].Paths = []string{h.path("mount/*.log")}
	h.idle()
	h.stop()
	h.move(".unmounted", "mount")
	h.write("mount/app.log", "b\n")
	h.expect("a", "b")
}

func TestStoredRotationThatIsDeletedAfterAKillIsNoGap(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "a\n")
	h.read()
	h.write("app.log", "b\n")
	h.rename()
	h.read()
	h.kill()
	h.remove("app.log.1")
	h.expect("a", "b")
	if h.stop(); len(h.cursors) != 0 {
		t.Errorf("%d cursors are left", len(h.cursors))
	}
	h.expectGaps()
}

func TestMessageThatATimeoutEndedStaysEndedAfterAKill(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.Sources[0].MultilineStart = regexp.MustCompile(`^\S`)
	h.write("app.log", "a\n 1\n")
	h.read()
	h.ahead += 2 * time.Second
	h.expect("a\n 1")
	h.kill()
	h.write("app.log", " 2\nb\n")
	h.expect("a\n 1", " 2")
}

func TestLastLineOfARotationThatGrowsAfterAKillLosesNothing(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "la")
	h.rename()
	h.o.Sources[0].Paths = []string{h.path("app.log*")}
	h.write("app.log", "b\n")
	h.expect("la", "b")
	h.kill()
	h.write("app.log.1", "te\n")
	h.expect("la", "b", "te")
}

// randomContainerLine returns a line of a CRI log: whole or partial, in either stream or in none, and maybe too long.
func randomContainerLine(r *rand.Rand, n int) string {
	text := fmt.Sprint([]string{"", " "}[r.IntN(2)], n, strings.Repeat("x", r.IntN(3)/2*r.IntN(100)))
	if r.IntN(8) == 0 {
		return text + "\n"
	}
	return fmt.Sprintf("2026-03-01T12:00:00Z %s %c %s\n", stdout+stream(r.IntN(2)), "FFFP"[r.IntN(4)], text)
}

// messagesByStream returns the bodies and ids that each stream has got.
func (h *host) messagesByStream() map[string][]string {
	all := map[string][]string{}
	for _, m := range h.Stored() {
		of := property(m, "TAIL_STREAM")
		all[of] = append(all[of], property(m, "TAIL_OFFSET")+" "+string(m.Body))
	}
	return all
}

func TestCrashesDoNotChangeJoinedAndSplitMessages(t *testing.T) {
	fixture.Slow(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 37))
		h, undisturbed := newHost(t, "*.log"), newHost(t, "*.log")
		for _, h := range []*host{h, undisturbed} {
			h.makeReproducible(seed)
			h.o.MaxLine, h.o.Sources[0].Format = 24, []Format{CRI, CRI, Text}[seed%3]
			if seed%2 == 0 {
				h.o.Sources[0].MultilineStart, h.o.Sources[0].MultilineTimeout = regexp.MustCompile(`^\S`), time.Minute
			}
		}
		for n := range 60 {
			line := randomContainerLine(r, n)
			h.write("0.log", line)
			undisturbed.write("0.log", line)
			switch r.IntN(8) {
			case 0:
				h.stop()
			case 1:
				h.cutPower(h.flushed + r.IntN(len(h.marks)-h.flushed+1))
			case 2, 3:
				h.tear = func(n int) int { return r.IntN(n + 1) }
				h.read()
			case 4:
				h.read()
			}
		}
		h.tear = nil
		h.idle()
		undisturbed.idle()
		got, want := h.messagesByStream(), undisturbed.messagesByStream()
		for of := range want {
			if !slices.Equal(got[of], want[of]) {
				t.Fatalf("stream %q:\n got %q\nwant %q", of, got[of], want[of])
			}
		}
		h.expectGaps()
	})
}

func TestKillInALargeCompressedRotationRepeatsNoLine(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "")
	h.read()
	var want []string
	for n := range 4 * chunkRecords {
		want = append(want, fmt.Sprintf("%0100d", n))
	}
	h.write("app.log.1.gz", gzipped(strings.Join(want, "\n")))
	h.read()
	h.cutPower(len(want) - 7)
	h.read()
	if got := ingesttest.Bodies(h.Stored()); !slices.Equal(got, want) {
		t.Errorf("%d of %d lines are stored", len(got), len(want))
	}
}
