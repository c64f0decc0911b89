package tail

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// paths returns "line in name" for each stored message.
func (h *host) paths() (all []string) {
	h.read()
	for _, m := range h.Stored() {
		all = append(all, fmt.Sprint(string(m.Body), " in ", filepath.Base(property(m, "TAIL_PATH"))))
	}
	return all
}

func (h *host) expectPaths(want ...string) {
	h.t.Helper()
	if got := h.paths(); !slices.Equal(got, want) {
		h.t.Fatalf("stored %q\nwant   %q", got, want)
	}
}

func TestRotationsDuringADowntimeAreOrderedByNameWhenTimesAreEqual(t *testing.T) {
	for _, names := range [][]string{
		{"app.log.8", "app.log.9", "app.log.10"},
		{"app.log.10", "app.log.9", "app.log.8"},
		{"app.1.log", "app.2.log", "app.3.log"},
		{"app3.log", "app2.log", "app1.log"},
		{"app-2026-02-28.log", "app-2026-03-01.log", "app-2026-03-02.log"},
		{"app.log.old"},
	} {
		for _, pattern := range []string{"app.log", "*"} {
			h := newHost(t, pattern)
			h.write("app.log", "")
			h.read()
			h.stop()
			var want []string
			for i, name := range append(names, "app.log") {
				h.write("app.log", fmt.Sprintln(i))
				h.move("app.log", name)
				want = append(want, fmt.Sprint(i, " in app.log"))
			}
			h.expectPaths(want...)
		}
	}
}

func TestRotationsWithIdenticalContentAreAllRead(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "ok\n")
	h.write("other.log", "ok\n")
	h.expect("ok", "ok")
	h.stop()
	for range 3 {
		h.rename()
		h.write("app.log", "ok\n")
	}
	h.expect("ok", "ok", "ok", "ok", "ok")
}

func TestNumberedSiblingsAreLogsOfTheirOwn(t *testing.T) {
	h := newHost(t, "*")
	h.write("pump-1", "on\n") // first: a later file with the same content may be a copy in progress
	h.write("pump", "on\n")
	h.expect("on", "on")
	h.move("pump", "pump.1")
	h.write("pump", "off\n")
	h.write("pump-2", "new\n")
	h.read()
	h.write("pump-3", "off\n") // like a copy in progress, until it has been quiet for a while
	h.expect("on", "on", "off", "new")
	h.door.copyWait = 0
	h.write("pump-1", "more\n")
	h.expectPaths("on in pump", "on in pump-1", "off in pump", "new in pump-2", "more in pump-1", "off in pump-3")
}

func TestLaterSiblingWithTheSameContentIsReadWhenItIsQuiet(t *testing.T) {
	h := newHost(t, "*")
	h.write("pump", "on\n")
	h.outlive("pump")
	h.write("pump-1", "on\n")
	h.read()
	h.door.copyWait = 0
	h.expectPaths("on in pump", "on in pump-1")
}

func TestSiblingsThatNoPatternNamesAreNotRead(t *testing.T) {
	h := newHost(t, "app.log")
	h.write("app.log", "a\n")
	h.write("app-1.log", "other\n")
	h.read()
	h.write("app-2.log", "other\n")
	h.read()
	h.rename()
	h.write("app-3.log", "other\n")
	h.write("app.log", "b\n")
	h.expect("a", "b")
	h.stop()
	h.o.Sources[0].Paths = append(h.o.Sources[0].Paths, h.path("app-1.log"))
	h.expect("a", "b", "other")
}

func TestReplacementByALongerCopyAddsOnlyTheNewLines(t *testing.T) {
	h := newHost(t, "*")
	h.write("app.log", "a\n")
	h.read()
	h.write(".app.log.Xy12ab", "a\nb\n")
	h.expect("a")
	h.move(".app.log.Xy12ab", "app.log")
	h.expect("a", "b")

	h.truncate() // as cp does
	h.door.stale = true
	for range 3 {
		h.door.scanFrom = time.Time{}
		h.door.scanIfDue(h.t.Context())
	}
	h.write("app.log", "a\nb\nc\n")
	h.expect("a", "b", "c")

	h.write("next", "other\n")
	h.move("next", "app.log")
	h.expect("a", "b", "c", "other")
	h.expectGaps()
}

func TestCopyWithAnUnrelatedNameIsFoundAfterATruncation(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "a\n")
	h.read()
	h.write("app.log", "b\n")
	h.write("archive", h.content("app.log"))
	h.truncate()
	h.write("app.log", "c\n")
	h.expect("a", "b", "c")
}

func TestCopyOfATemporaryRotationIsNotReadAgain(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "a\nb\n")
	h.read()
	h.move("app.log", "app.log.tmp")
	h.write("app.log", "c\n")
	for _, line := range []string{"a\n", "b\n"} {
		h.write("app.log.1", line)
		h.read()
	}
	h.remove("app.log.tmp")
	h.idle()
	h.expect("a", "b", "c")
	h.expectGaps()
}

func TestRestoredDirectoryIsNotReadAgain(t *testing.T) {
	h := newHost(t, "logs/app.log*")
	h.tick = time.Second
	names := []string{"app.log.3.gz", "app.log.2", "app.log.1", "app.log"}
	for _, name := range names {
		h.write("logs/"+name, "in "+name+"\n")
	}
	h.read()
	h.stop()
	h.move("logs", "backup")
	if h.read(); len(h.door.logs) != 1 {
		t.Fatal("the positions of a directory that is not mounted yet are dropped")
	}
	for _, name := range slices.Backward(names) {
		h.write("logs/"+name, h.content("backup/"+name))
	}
	h.expect("in app.log.2", "in app.log.1", "in app.log")
	h.expectGaps()
}

func TestRetargetedLinkLosesNoTarget(t *testing.T) {
	h := newHost(t, "containers/*.log")
	h.write("pod/0.log", "before the first start\n")
	h.write("pod/1.log", "a\n")
	h.link("../pod/1.log", "containers/web.log")
	h.read()
	h.stop()
	for n, line := range []string{"b", "c", "d"} {
		h.write(fmt.Sprintf("pod/%d.log", n+1), line+"\n")
	}
	h.link("../pod/3.log", "containers/web.log")
	h.expectPaths("a in web.log", "b in web.log", "c in web.log", "d in web.log")
}

func TestRotationsIntoASubdirectoryAreFound(t *testing.T) {
	h := newHost(t, "app.log")
	h.tick = time.Second
	h.write("2026-02/app-1.log.gz", gzipped("before the first start\n"))
	h.write("app.log", "a\n")
	h.read()
	h.stop()
	for n, line := range []string{"b", "c"} {
		h.write("app.log", line+"\n")
		h.write(fmt.Sprintf("2026-03/app-%d.log.gz", n+1), gzipped(h.content("app.log")))
		h.remove("app.log")
	}
	h.write("app.log", "d\n")
	h.write("other/app.log", "another log\n")
	h.write("other/app.log.1", "another log\n")
	h.expect("a", "b", "c", "d")
	h.expectGaps()
}

func TestLogThatAppearedDuringADowntimeIsReadWithItsRotations(t *testing.T) {
	h := newHost(t, "*.log")
	h.read()
	h.stop()
	h.write("app.log.2.gz", gzipped("a\n"))
	h.write("app.log.1", "b\n")
	h.write("app.log", "c\n")
	h.expect("a", "b", "c")
}

func TestLateWriterOfARotatedFileLosesNoLineAndHasNoneSplit(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "a\n")
	h.read()
	h.rename()
	h.write("app.log", "b\n")
	h.read()
	h.write("app.log.1", "la")
	h.read()
	h.write("app.log.1", "te\n")
	h.expect("a", "b", "late")
}

func TestLargeCompressedRotationsResumeAfterARestart(t *testing.T) {
	h := newHost(t, "*.log")
	var want []string
	for _, name := range []string{"a.log", "b.log"} {
		h.write(name, "")
	}
	h.read()
	for _, name := range []string{"a.log", "b.log"} {
		var text strings.Builder
		for n := range 3 * chunkRecords {
			want = append(want, fmt.Sprintf("%s %0100d", name, n))
			text.WriteString(want[len(want)-1] + "\n")
		}
		h.write(name+".1.gz", gzipped(text.String()))
	}
	h.door.stale = true
	if h.step(); len(h.Stored()) != chunkRecords {
		t.Fatalf("one pass stored %d lines", len(h.Stored()))
	}
	h.stop()
	h.expect(want...)
	h.stop()
	h.expect(want...)
}

func TestLossesAreCountedAndGetAGap(t *testing.T) {
	for name, tt := range map[string]struct {
		lose func(h *host)
		gap  string
	}{
		"truncated with unread lines": {func(h *host) {
			h.Fail(errFull)
			h.write("app.log", "unread\n")
			h.read()
			h.truncate()
		}, "file-vanished 7"},
		"written between copy and truncation": {func(h *host) {
			h.Fail(errFull)
			h.copy()
			h.write("app.log", "unread\n")
			h.read()
			h.truncate()
		}, "file-vanished 7"},
		"deleted while stopped": {func(h *host) { h.stop(); h.remove("app.log") }, "file-vanished 0"},
		"closed, written and deleted": {func(h *host) {
			h.idle()
			h.write("app.log", "unread\n")
			h.door.written(h.path("app.log"))
			h.remove("app.log")
		}, "file-vanished 0"},
		"compressed with xz": {func(h *host) {
			h.write("app.log.2.xz", "the known file")
			h.write("app.log.1.xz", "an unknown file")
			h.remove("app.log")
			h.write("app.log", "")
		}, "file-compressed 0"},
		"damaged gzip": {func(h *host) {
			h.write("app.log.1.gz", "no gzip data")
			h.expect("a")
			h.expectGaps()
			h.door.copyWait = 0
		}, "file-compressed 0"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, "*.log")
			h.write("app.log", "a\n")
			h.read()
			tt.lose(h)
			h.Fail(nil)
			h.expect("a")
			cause, _, _ := strings.Cut(tt.gap, " ")
			if h.expectGaps(tt.gap); h.door.Figures().Dropped[cause] != 1 {
				t.Errorf("figures %+v", h.door.Figures())
			}
			if h.stop(); len(h.gaps.saved) != 1 || h.gaps.saved[0].Source != h.path("app.log") || h.gaps.saved[0].Topic != "logs" {
				t.Errorf("saved gaps %+v", h.gaps.saved)
			}
			h.expect("a")
			h.expectGaps(tt.gap)
		})
	}
}

func TestZerosAreSkippedOnlyWhenDataFollowsThem(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.Sources[0].FromEnd = true
	h.write("app.log", "history\n"+string(make([]byte, 2<<20)))
	f, err := os.OpenFile(h.path("app.log"), os.O_WRONLY, 0)
	h.must(err)
	defer closeFile(f)
	writeAt := func(offset int64, text string) {
		_, err := f.WriteAt([]byte(text), offset)
		h.must(err)
		h.read()
	}
	h.read()
	writeAt(8, "a\nb")
	writeAt(11, "c\n")
	if h.expect("a", "bc"); h.door.Figures().WaitingBytes != 0 {
		t.Errorf("figures %+v", h.door.Figures())
	}
	writeAt(13, "cut by a crash")
	h.write("app.log", "after the hole\n")
	h.expect("a", "bc", "cut by a crash", "after the hole")
}

func TestPositionsOfTheReleasedVersionCarryOver(t *testing.T) {
	for name, rotations := range map[string]int{"unrotated": 0, "rotated twice": 2} {
		t.Run(name, func(t *testing.T) {
			// The files as they were when the released code wrote the positions.
			h := newHost(t, "*.log")
			h.write("app.log.3.gz", gzipped("never read\n"))
			h.write("app.log.2", "oldest\n")
			h.write("app.log.1", "older\n")
			h.write("app.log", strings.Repeat("stored before the upgrade\n", 20)+"incom")
			h.write("empty.log", "")
			h.write("wide.log", encode(utf16LE, "\ufeffa\nb\n"))
			h.write("zeros.log", "a\nc\n"+string(make([]byte, 4092)))
			saved, err := os.ReadFile("testdata/released-positions.json")
			h.must(err)
			_, members, _ := strings.Cut(strings.ReplaceAll(string(saved), "/tmp/tailfix/logs", h.dir), ",") // without the CRC
			members = regexp.MustCompile(`"path":"[^"]*","inode":\d+`).ReplaceAllStringFunc(members, func(old string) string {
				path := strings.Split(old, `"`)[3]
				info, err := os.Stat(path)
				h.must(err)
				return fmt.Sprintf(`"path":%q,"inode":%d`, path, info.Sys().(*syscall.Stat_t).Ino)
			})
			h.must(os.WriteFile(filepath.Join(h.o.Dir, "tailPositions.json"), []byte("{"+members), 0o600))
			h.useState(h.o.Dir)

			h.write("app.log", "plete\n")
			want := []string{"incomplete"}
			for n := range rotations {
				h.move(fmt.Sprintf("app.log.%d.gz", n+3), fmt.Sprintf("app.log.%d.gz", n+4))
				h.rename()
				h.write("app.log", fmt.Sprintln(n))
				want = append(want, fmt.Sprint(n))
			}
			h.write("empty.log", "first\n")
			want = append(want, "first", "b", "c")
			if m := h.expect(want...)[0]; property(m, "TAIL_OFFSET") != "520" || property(m, "UNIQ_KEY") != releasedID {
				t.Errorf("properties %q", m.Properties)
			}
			h.stop()
			h.expect(want...)
			h.expectGaps()
		})
	}
}

// releasedID is the id that the released version gives the line "incomplete" with those positions.
const releasedID = "D7564D2947A8EE3DAF5C73A271AD9426"

func BenchmarkScan(b *testing.B) {
	for _, files := range []int{1000, 10000} {
		b.Run(fmt.Sprint(files), func(b *testing.B) {
			h := newHost(b, "*.log")
			for n := range files {
				h.write(fmt.Sprintf("batch-%d.log", n), "done\n")
			}
			h.idle()
			for b.Loop() {
				h.door.scan()
			}
			h.stop()
			state, err := os.Stat(filepath.Join(h.o.Dir, "tailPositions.json"))
			h.must(err)
			b.ReportMetric(float64(state.Size())/float64(files), "state-bytes/file")
		})
	}
}
