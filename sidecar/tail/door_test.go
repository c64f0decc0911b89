package tail

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

// eachRotation runs a test for both ways to rotate, with patterns that do and do not name rotated files.
func eachRotation(t *testing.T, test func(h *host, rotate func())) {
	for way, rotate := range map[string]func(*host){"rename": (*host).rename, "copytruncate": (*host).copyTruncate} {
		for _, pattern := range []string{"*.log", "app.log*"} {
			t.Run(way+" "+pattern, func(t *testing.T) {
				h := newHost(t, pattern)
				test(h, func() { rotate(h) })
			})
		}
	}
}

func TestRotatedFilesAreReadBeforeTheirSuccessorsWithEqualTimes(t *testing.T) {
	for _, down := range []bool{false, true} {
		eachRotation(t, func(h *host, rotate func()) {
			h.write("app.log", "first\n")
			if h.read(); down {
				h.stop()
			}
			want := []string{"first"}
			for n := range 11 {
				want = append(want, fmt.Sprint("without a line feed ", n))
				h.write("app.log", want[n+1])
				rotate()
			}
			h.write("app.log", "live, and longer than what was read\n")
			h.expect(append(want, "live, and longer than what was read")...)
		})
	}
}

func TestCopyIsNotReadWhileItsOriginalGoesOn(t *testing.T) {
	h := newHost(t, "app.log*")
	h.write("app.log", "a\n")
	h.read()
	h.copy()
	h.write("app.log", "between copy and truncation\n")
	h.read()
	h.truncate()
	h.write("app.log", "b\n")
	h.expect("a", "between copy and truncation", "b")
}

func TestOldRotationsAreReadOnlyIfAPatternNamesThem(t *testing.T) {
	for pattern, want := range map[string][]string{"*.log": {""}, "app.log*": {".10", ".2", "-20260228", "-20260301", ""}} {
		h := newHost(t, pattern)
		for _, suffix := range []string{"", ".2", ".10", "-20260301", "-20260228", ".11.gz"} {
			h.write("app.log"+suffix, "in"+suffix+"\n")
		}
		for i := range want {
			want[i] = "in" + want[i]
		}
		h.idle()
		h.rename()
		h.idle()
		h.expect(want...)
	}
}

func TestDescriptorsDoNotGrowWithRotations(t *testing.T) {
	eachRotation(t, func(h *host, rotate func()) {
		for n := range 6 {
			h.write("app.log", fmt.Sprintln(n))
			h.read()
			rotate()
			h.idle()
		}
		if h.expect("0", "1", "2", "3", "4", "5"); h.door.handles.open != 0 {
			h.t.Errorf("%d files are open", h.door.handles.open)
		}
	})
}

func TestAnotherFileWithTheSameInodeIsReadFromItsBeginning(t *testing.T) {
	h, header := newHost(t, "*.log"), strings.Repeat("column,", 100)
	h.write("app.log", header+"\nold\n")
	h.read()
	h.stop()
	h.truncate()
	h.write("app.log", header+"\nnew\nmore\n")
	stored := h.expect(header, "old", header, "new", "more")
	if property(stored[0], "UNIQ_KEY") == property(stored[2], "UNIQ_KEY") || h.door.Figures().Dropped["file-vanished"] != 1 {
		t.Errorf("the header has its old id, or the loss is not counted: %+v", h.door.Figures())
	}
}

func TestFileWithAnotherInodeOrNameIsKnownAgain(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "a\n")
	h.read()
	h.stop()
	h.write("restored", "a\nb\n")
	h.must(os.Rename(h.path("restored"), h.path("app.log")))
	h.expect("a", "b")
	h.stop()
	h.must(os.Rename(h.path("app.log"), h.path("previous")))
	h.write("previous", "c\n")
	h.write("app.log", "d\n")
	h.must(os.Symlink(h.path("app.log"), h.path("current.log")))
	h.expect("a", "b", "c", "d")
}

func TestLinesWaitInTheirFileWhileTheStreamIsFullEvenIfItIsDeleted(t *testing.T) {
	h := newHost(t, "*.log")
	h.Fail(errFull)
	h.write("app.log", "a\nb")
	h.read()
	if f := h.door.Figures(); f.WaitingBytes != 3 || !strings.Contains(f.Problem, "full") {
		t.Errorf("figures %+v", f)
	}
	h.must(os.Remove(h.path("app.log")))
	h.idle()
	h.Fail(nil)
	h.idle()
	if h.expect("a", "b"); h.door.handles.open != 0 || h.door.Figures().Problem != "" {
		t.Errorf("figures %+v", h.door.Figures())
	}
}

func TestLongLinesComeInPiecesAndPartialOnesWait(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.MaxLine = 8
	for _, b := range []byte("\x00\x0012345678\r\n\n1234567äbcdefghi\nhal") {
		h.write("app.log", string([]byte{b}))
		h.read()
	}
	h.idle()
	h.stop()
	h.write("app.log", "f\n")
	var got string
	for _, m := range h.expect("12345678", "1234567", "äbcdefg", "hi", "half") {
		got += property(m, "TAIL_OFFSET") + property(m, "TAIL_CONTINUED") + " "
	}
	ingesttest.ExpectLimits(t, h.o.Ingest, "max_line")
	if got != "2 13true 20true 28 31 " {
		t.Errorf("offsets and marks: %s", got)
	}
}

func TestFromEndPassesOverOnlyWhatWasThereAtFirst(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.Sources[0].FromEnd = true
	h.write("a.log", "history\n")
	h.read()
	h.kill()
	h.write("a.log", "a\n")
	h.write("b.log", "b\n")
	h.expect("a", "b")
}

func TestMoreFilesThanMayBeOpenAreAllRead(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.MaxFiles = 4
	var want []string
	for round := range 2 {
		for n := range 50 {
			want = append(want, fmt.Sprint(round, " in ", n))
			h.write(fmt.Sprint(n, ".log"), want[len(want)-1]+"\n")
		}
		if h.expect(want...); h.door.handles.open > 4 || h.door.Figures().Problem != "" {
			t.Errorf("%d files are open; %+v", h.door.handles.open, h.door.Figures())
		}
	}
	h.idle()
	h.stop()
	for n := range 50 {
		h.remove(fmt.Sprint(n, ".log"))
	}
	h.expect(want...)
	if h.expectGaps(); len(h.door.logs)+len(h.door.due) != 0 {
		t.Errorf("%d logs are remembered", len(h.door.logs))
	}
}

func TestDamagedPositionsNeitherStopTheStartNorSkipLines(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.Sources[0].FromEnd = true
	h.must(os.WriteFile(filepath.Join(h.o.Dir, "tailPositions.json"), []byte("{\x00"), 0o600))
	h.useState(h.o.Dir)
	h.write("app.log", "a\n")
	h.expect("a")
}

func TestEventsWakeTheInputAndAStopSavesPositions(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.Poll = time.Hour
	h.write("app.log", "a\n")
	stop := h.run()
	h.Expect(t, "a")
	h.rename()
	h.write("app.log", "b\n")
	h.Expect(t, "a", "b")
	stop()
	h.expect("a", "b")
}

func TestPollFindsWhatCausesNoEvent(t *testing.T) {
	h := newHost(t, "*/*.log")
	h.o.Poll = 10 * time.Millisecond
	h.run()
	for i, dir := range []string{"a", "b"} {
		h.must(os.Mkdir(h.path(dir), 0o700))
		h.write(dir+"/app.log", dir+"\n")
		h.Expect(t, []string{"a", "b"}[:i+1]...)
	}
}
