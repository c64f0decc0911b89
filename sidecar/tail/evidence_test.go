package tail

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// longHeader makes files begin alike for longer than their first mark.
var longHeader = strings.Repeat("h", markBytes+1)

// following returns a host whose input has read app.log with the given content.
func following(t *testing.T, content string) *host {
	h := newHost(t, "app.log")
	h.makeReproducible(0)
	h.tick = time.Second
	h.write("app.log", content)
	h.read()
	return h
}

func (h *host) stepBack() { h.fileTime = h.fileTime.Add(-time.Hour) }

// copyTo rotates app.log by copytruncate, and writes next to it.
func (h *host) copyTo(name, next string) {
	h.write(name, h.content("app.log"))
	h.truncate()
	h.write("app.log", next)
}

// compressTo rotates app.log by renaming and compression, and writes next to its successor.
func (h *host) compressTo(name, next string) {
	h.move("app.log", name)
	h.write("app.log", next)
	h.compress(name, func() {})
}

// expectCertain is expect, without a gap or a guess.
func (h *host) expectCertain(lines ...string) {
	h.t.Helper()
	h.idle()
	h.expect(lines...)
	h.expectGaps()
	if named := h.guesses("app.log"); named != nil {
		h.t.Errorf("the order of %s is reported as a guess", named)
	}
}

func TestBytesOfAnUnidentifiedFileAreLostOnlyIfNoRotationHasThem(t *testing.T) {
	for rotation, gaps := range map[string][]string{"seen": nil, "other": {"file-vanished 5"}} {
		h := following(t, "")
		h.write("app.log", "seen\n")
		h.door.written(h.path("app.log"))
		h.door.pass(t.Context())
		h.door.moved = true
		h.stop()
		h.write("app.log.1.gz", gzipped(rotation+"\n"))
		h.remove("app.log")
		h.expect(rotation)
		h.expectGaps(gaps...)
	}
}

func TestZerosOfACompressedPreallocatedFileAreNoLoss(t *testing.T) {
	h := following(t, "a\n")
	h.write("app.log.1", string(make([]byte, 4096)))
	h.move("app.log", "app.log.2")
	h.read()
	h.kill()
	h.compress("app.log.1", func() {})
	h.expectCertain("a")
}

func TestZerosOfADeletedOpenFileAreNoLoss(t *testing.T) {
	h := following(t, "a\n")
	h.write("app.log.2", string(make([]byte, 4096)))
	h.move("app.log", "app.log.1")
	h.read()
	h.compress("app.log.2", func() {})
	h.read()
	h.kill()
	h.expectCertain("a")
}

func TestCopyOfADeletedOpenFileShowsHowRotationsAreNamed(t *testing.T) {
	h := following(t, "h\na\n")
	h.copyTo("app-1.log", "h\n")
	h.read()
	h.compress("app-1.log", func() {})
	h.write("app.log", "b\n")
	h.copyTo("app-2.log", "h\n")
	h.expectCertain("h", "a", "h", "b", "h")
}

func TestCopyInProgressOfAQuietLogIsNoStepOfTheClock(t *testing.T) {
	h := following(t, "")
	h.write("app.log", "a\n")
	h.copyTo("app.log.1", "b\n")
	h.copyTo("app.log.2", "c\n")
	h.fileTime = h.fileTime.Add(time.Hour)
	h.write("app.log.3", "c")
	h.expect("a", "b", "c")
}

func TestDeletedEmptyRotationIsNotMistakenForALaterOne(t *testing.T) {
	h := following(t, "")
	h.stop()
	h.compressTo("app.log.1", "a\n")
	h.compressTo("app.log.2", "")
	h.idle()
	h.stop()
	h.remove("app.log.1.gz")
	h.compressTo("app.log.3", "b\n")
	h.expectCertain("a", "b")
}

func TestEmptyRotationFromBeforeAStopShowsThatNoneIsMissing(t *testing.T) {
	h := following(t, "a\n")
	h.copyTo("app.log.1", "")
	h.copyTo("app.log.2", "")
	h.idle()
	h.stop()
	h.remove("app.log.1")
	h.stepBack()
	h.write("app.log", "b\n")
	h.copyTo("app.log.3", "")
	h.expectCertain("a", "b")
}

func TestCopyIsToldFromFilesThatBeginAlike(t *testing.T) {
	for evidence, see := range map[string]func(*host){
		"checkpoint":          func(h *host) { h.read(); h.kill() },
		"mark of unread data": func(h *host) { h.Fail(errFull); h.read(); h.stop(); h.Fail(nil) },
	} {
		t.Run(evidence, func(t *testing.T) {
			h := following(t, longHeader+"\n")
			h.write("app.log", "a\n")
			see(h)
			h.copyTo("app.log.1", longHeader+"\nb\n")
			h.stepBack()
			h.copyTo("app.log.2", longHeader+"\nc\n")
			h.stepBack()
			h.touch("app.log")
			h.copyTo("app.log.3", longHeader+"\nd\n")
			h.expectCertain(longHeader, "a", longHeader, "b", longHeader, "c", longHeader, "d")
		})
	}
}

func TestUnreadDataOfAPreallocatedFileTellsItsCopy(t *testing.T) {
	padded := func(line string) string { return longHeader + "\n" + line + "\n" + string(make([]byte, 8*markBytes)) }
	h := following(t, "")
	h.Fail(errFull)
	h.write("app.log", padded("a"))
	h.read()
	h.stop()
	h.Fail(nil)
	h.stepBack()
	h.compressTo("app.log.1", padded("b"))
	h.compressTo("app.log.2", "")
	h.expectCertain(longHeader, "a", longHeader, "b")
}

func TestUnreadCopyIsRecognizedAfterItsCompression(t *testing.T) {
	h := following(t, "first\n")
	h.stop()
	h.o.MaxFiles = 1
	h.Fail(errFull)
	h.write("app.log", "unread\n")
	h.copyTo("app.log.1", longHeader+"\n")
	h.read()
	h.write("app.log", "long line\n")
	h.copyTo("app.log.2", longHeader+"\nl")
	h.read()
	h.compress("app.log.2", func() {})
	h.write("app.log", "ast\n")
	h.copyTo("app.log.3", "")
	h.Fail(nil)
	h.expectCertain("first", "unread", longHeader, "long line", longHeader, "last")
}

func TestDirectionOfACounterIsFoundWithoutTimes(t *testing.T) {
	t.Run("compression", func(t *testing.T) {
		h := following(t, "")
		h.write("app.log.1.gz", gzipped("a\n"))
		h.stepBack()
		h.write("app.log.2", "b\n")
		h.expectCertain("a", "b")
	})
	t.Run("copy of a deleted, open file", func(t *testing.T) {
		h := following(t, "a\n")
		h.compressTo("app.log.1", "b\n")
		h.stepBack()
		h.compressTo("app.log.2", "c\n")
		h.compressTo("app.log.3", "")
		h.expectCertain("a", "b", "c")
	})
	t.Run("copy that the same scan finds", func(t *testing.T) {
		h := following(t, "h\na\n")
		h.copyTo("app.log.1", "h\n")
		h.read()
		h.stop()
		h.compress("app.log.1", func() {})
		h.write("app.log", "b\n")
		h.stepBack()
		h.compressTo("app.log.2", "h\nc\n")
		h.compressTo("app.log.3", "")
		h.expectCertain("h", "a", "h", "b", "h", "c")
	})
	t.Run("renumbered history", func(t *testing.T) {
		h := newHost(t, "app.log")
		h.write("app.log.2", "older\n")
		h.write("app.log.1", "old\n")
		h.write("app.log", "")
		h.read()
		for _, line := range []string{"a\n", "b\n"} {
			h.stepBack()
			h.write("app.log", line)
			h.copyTruncate()
		}
		h.expectCertain("a", "b")
	})
}

func TestOrderThatRestsOnTimesAloneIsReportedForADay(t *testing.T) {
	for _, header := range []string{"", "h\n"} {
		h := following(t, header)
		h.stop()
		for n := range 2 {
			h.write("app.log", fmt.Sprintln(n))
			h.copyTo(fmt.Sprint("app.log.", n+1), header)
		}
		h.write("app.log", "2\n")
		lines := strings.Fields(header + "0 " + header + "1 " + header + "2")
		h.expect(lines...)
		h.kill()
		h.expect(lines...)
		if named := h.guesses("app.log"); !slices.Equal(named, []string{"app.log.1", "app.log.2"}) {
			t.Errorf("header %q: status names %q", header, named)
		}
		h.ahead += guessShownFor
		h.expectCertain(lines...)
	}
}

func TestGuessIsInTheRegistryWhileTheInputRuns(t *testing.T) {
	h := following(t, "")
	h.write("app.log.1", "a\n")
	h.write("app.log.2", "b\n")
	h.read()
	h.write("app.log", "c\n")
	h.door.stale = true
	var registry health.Registry
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(health.NewContext(t.Context(), &registry, "sidecar"))
	running.Go(func() { h.door.Run(ctx) })
	h.Expect(t, "a", "b", "c")
	during := registry.Roles("sidecar")()
	cancel()
	running.Wait()
	if after := registry.Roles("sidecar")(); len(during) != 1 || during[0].Kind != orderGuessed || len(after) != 0 {
		t.Errorf("problems %v, and after the stop %v", during, after)
	}
}

func TestFirstCopyOfALogWithOnlyAHeaderIsRead(t *testing.T) {
	for _, name := range []string{"app.log.1", "app-1.log", "app1.log"} {
		t.Run(name, func(t *testing.T) {
			h := following(t, "h\n")
			h.write("app.log", "a\n")
			h.copyTo(name, "h\nb\n")
			h.expectCertain("h", "a", "h", "b")
		})
	}
}

func TestConfiguredSiblingWithTheSameHeaderIsNoCopy(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "h\n")
	h.read()
	h.write("app.log", "a\n")
	h.write("app-1.log", "h\nb\n")
	h.expectPaths("h in app.log", "h in app-1.log", "b in app-1.log", "a in app.log")
}

// The only event of this rotation is a write to the live file.
func TestHiddenCopyInASubdirectoryIsReadFirst(t *testing.T) {
	h := following(t, "h\n")
	h.write("app.log", "a\n")
	h.copyTo("old/app.log.1", "h\nb\n")
	h.door.written(h.path("app.log"))
	h.door.pass(t.Context())
	h.read()
	h.remove("old/app.log.1")
	h.copyTo("old/app.log.1", "h\nc\n")
	h.expectCertain("h", "a", "h", "b", "h", "c")
}
