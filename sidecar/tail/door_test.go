package tail

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errFull = protocol.Errorf(protocol.ServiceNotAvailable, "stream is full")

// A host has a directory of logs, and a door whose rounds the test runs.
type host struct {
	ingesttest.Engine
	t    *testing.T
	dir  string
	o    Options
	disk *faultfs.FS
	door *Door // nil while it is down
}

func newHost(t *testing.T, pattern string) *host {
	h := &host{t: t, dir: t.TempDir()}
	h.o = Options{
		Sources: []Source{{Paths: []string{h.path(pattern)}, Topic: "logs"}},
		Ingest:  h.Door(t, ingest.DoorSettings{}), Flush: func(context.Context) error { return nil },
	}
	h.useState(t.TempDir())
	t.Cleanup(h.kill)
	return h
}

func (h *host) useState(dir string) {
	disk, err := faultfs.New(dir)
	h.must(err)
	h.disk, h.o.FS, h.o.Dir = disk, disk, dir
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

// write appends. All files get the same time, so that nothing can go by it.
func (h *host) write(name, text string) {
	f, err := os.OpenFile(h.path(name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	h.must(err)
	defer f.Close()
	_, err = f.WriteString(text)
	h.must(err)
	h.must(os.Chtimes(h.path(name), time.Unix(1, 0), time.Unix(1, 0)))
}

func (h *host) shift() {
	for n := 60; n > 0; n-- {
		_ = os.Rename(h.path(fmt.Sprint("app.log.", n)), h.path(fmt.Sprint("app.log.", n+1)))
	}
}

func (h *host) rename() {
	h.shift()
	h.must(os.Rename(h.path("app.log"), h.path("app.log.1")))
	h.write("app.log", "")
}

func (h *host) copy() {
	h.shift()
	text, err := os.ReadFile(h.path("app.log"))
	h.must(err)
	h.write("app.log.1", string(text))
}

func (h *host) truncate()     { h.must(os.Truncate(h.path("app.log"), 0)) }
func (h *host) copyTruncate() { h.copy(); h.truncate() }

// read starts the door if it is down, and lets it do all that it can.
func (h *host) read() {
	if h.door == nil {
		var err error
		h.door, err = New(h.o)
		h.must(err)
	}
	for h.door.stale = true; h.door.round(h.t.Context()) || h.door.stale; {
	}
}

func (h *host) expect(lines ...string) []message.Message {
	h.t.Helper()
	h.read()
	if got := ingesttest.Bodies(h.Stored()); !slices.Equal(got, lines) {
		h.t.Fatalf("stored %q\nwant   %q", got, lines)
	}
	return h.Stored()
}

func (h *host) stop() {
	if h.door != nil {
		h.must(h.door.save(h.t.Context()))
	}
	h.kill()
}

func (h *host) kill() {
	if h.door != nil {
		h.door.Close()
		h.door = nil
	}
}

// idle lets so much time pass that rotated files count as left.
func (h *host) idle() {
	h.read()
	for f := range h.door.files {
		f.moved = f.moved.Add(-2 * linger)
	}
	h.read()
}

func property(m message.Message, name string) string {
	return message.ParseProperties(m.Properties)[name]
}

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

func TestEveryLineIsStoredOnceAndInOrderWhateverHappens(t *testing.T) {
	for seed := range uint64(4) {
		eachRotation(t, func(h *host, rotate func()) {
			var want []string
			write := func() {
				want = append(want, fmt.Sprint("line ", len(want)))
				h.write("app.log", want[len(want)-1]+"\n")
			}
			steps := []func(){write, write, write, rotate, h.read, h.stop, h.idle, func() { h.Fail(errFull) }, func() { h.Fail(nil) }}
			h.write("app.log", "")
			h.read()
			random := rand.New(rand.NewPCG(seed, 0))
			for range 100 {
				steps[random.IntN(len(steps))]()
			}
			h.Fail(nil)
			h.expect(want...)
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
		if h.expect("0", "1", "2", "3", "4", "5"); h.door.open() != 2 {
			h.t.Errorf("%d files are open", h.door.open())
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
	if h.expect("a", "b"); h.door.open() != 0 || h.door.Figures().Problem != "" {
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

func TestOpenFilesAreBoundedAndThatIsReported(t *testing.T) {
	h := newHost(t, "*.log")
	h.o.MaxFiles = 1
	h.write("a.log", "a\n")
	h.write("b.log", "b\n")
	if h.expect("a"); !strings.Contains(h.door.Figures().Problem, "b.log") {
		t.Errorf("figures %+v", h.door.Figures())
	}
}

func TestPowerCutAtAnyStepLosesNoLineAndKeepsItsID(t *testing.T) {
	type cut struct {
		dir             string
		stored, flushed int
	}
	h, root, random := newHost(t, "*.log"), t.TempDir(), rand.New(rand.NewPCG(1, 2))
	var cuts []cut
	flushed := 0
	h.o.Flush = func(context.Context) error { flushed = len(h.Stored()); return nil }
	h.disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		cuts = append(cuts, cut{filepath.Join(root, fmt.Sprint(op.N)), len(h.Stored()), flushed})
		h.must(h.disk.Crash(random, cuts[len(cuts)-1].dir))
		return nil
	})
	for range 3 {
		h.write("app.log", "same\n")
		h.read()
		h.stop()
	}
	first := h.Stored()
	for _, c := range cuts {
		before := len(h.Stored())
		h.useState(c.dir)
		h.read()
		h.kill()
		again := h.Stored()[before:]
		from := len(first) - len(again)
		if from > c.flushed {
			t.Fatalf("%+v: only %d lines are read again", c, len(again))
		}
		for i := from; i < c.stored; i++ {
			if property(again[i-from], "UNIQ_KEY") != property(first[i], "UNIQ_KEY") {
				t.Errorf("%+v: line %d has another id", c, i)
			}
		}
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

func (h *host) run() (stop func()) { return h.runWith(openSystemNotifier) }

func (h *host) runWith(openNotifier func() (notifier, error)) (stop func()) {
	door, err := New(h.o)
	h.must(err)
	ctx, cancel := context.WithCancel(h.t.Context())
	var running sync.WaitGroup
	running.Go(func() { door.run(ctx, openNotifier) })
	h.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func TestEventsWakeTheDoorAndAStopSavesPositions(t *testing.T) {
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
