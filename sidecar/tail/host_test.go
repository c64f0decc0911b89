package tail

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errFull = protocol.Errorf(protocol.ServiceNotAvailable, "stream is full")

// A host has a directory of logs, and an input whose passes the test runs.
type host struct {
	memorySpool
	t        testing.TB
	gaps     gapLog
	ahead    time.Duration // of the input's clock
	tick     time.Duration // by which each write advances the time of files
	fileTime time.Time
	now      func() time.Time // the input's clock, without ahead
	births   *birthClock      // if nil, files have the kernel's birth times
	dir      string
	o        Options
	disk     *faultfs.FS
	door     *Door // nil while it is down
}

func newHost(t testing.TB, pattern string) *host {
	h := &host{t: t, dir: t.TempDir(), fileTime: time.Now(), now: time.Now}
	h.cursors = map[landing.ID]landing.Mark{}
	path, err := ingest.New(ingest.Options{Engine: &h.memorySpool, Gaps: &h.gaps, Settings: ingest.Settings{"test": {}}})
	h.must(err)
	h.o = Options{
		Sources: []Source{{Paths: []string{h.path(pattern)}, Topic: "logs"}},
		Ingest:  path.Door("test"), Flush: h.flush,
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
	if err != nil {
		h.t.Helper()
		h.t.Fatal(err)
	}
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

// write appends. Unless tick is set, all files get the same time, so that nothing can depend on it.
func (h *host) write(name, text string) {
	f, err := os.OpenFile(h.path(name), os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK, 0)
	if isAbsent(err) {
		f, err = h.create(name)
	}
	h.must(err)
	defer func() { _ = f.Close() }()
	_, err = f.WriteString(text)
	h.must(err)
	h.touch(name)
}

func (h *host) create(name string) (*os.File, error) {
	h.must(os.MkdirAll(filepath.Dir(h.path(name)), 0o700))
	f, err := os.OpenFile(h.path(name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil && h.births != nil {
		h.births.record(f)
	}
	return f, err
}

func (h *host) touch(name string) {
	h.fileTime = h.fileTime.Add(h.tick)
	h.must(os.Chtimes(h.path(name), h.fileTime, h.fileTime))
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

// read starts the input if it is down, and lets it do all that it can.
func (h *host) read() {
	if h.door == nil {
		var err error
		h.door, err = New(h.o)
		h.must(err)
		h.door.flush = func(*os.File) error { return nil }
		h.door.copyWait = time.Hour // it runs on the real clock
		h.door.now = func() time.Time { return h.now().Add(h.ahead) }
		if h.births != nil {
			h.door.birthTime = h.births.of
		}
	}
	h.door.stale = true
	for n := 0; h.step(); n++ {
		if n > 100 {
			h.t.Fatal("the input does not come to rest")
		}
	}
}

// step runs one pass, and reports whether another is due at once.
func (h *host) step() bool {
	d := h.door
	d.scanFrom = time.Time{}
	d.scanIfDue(h.t.Context())
	d.pass(h.t.Context())
	if !d.stale && !d.progressed && !d.rescanAt.IsZero() && slices.ContainsFunc(slices.Collect(maps.Values(d.logs)), func(l *logFiles) bool { return l.blocked }) {
		h.ahead += rewriteWait
		return true
	}
	return d.stale || d.progressed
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
	h.ahead += 2 * linger
	h.read()
}

func property(m message.Message, name string) string {
	return message.ParseProperties(m.Properties)[name]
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

// gapLog records the skips of an input.
type gapLog struct{ skips, saved []ingest.Skip }

func (g *gapLog) Skipped(_ string, s ingest.Skip) { g.skips = append(g.skips, s) }

func (g *gapLog) SaveSkipped(context.Context) error {
	g.saved = g.skips
	return nil
}

// expectGaps compares the gaps, each as "cause bytes".
func (h *host) expectGaps(want ...string) {
	h.t.Helper()
	var got []string
	for _, s := range h.gaps.skips {
		got = append(got, fmt.Sprint(s.Cause, " ", s.Bytes))
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("gaps %q, want %q", got, want)
	}
}

// guesses returns the rotations of a log that status names as ordered by a guess.
func (h *host) guesses(name string) []string {
	for _, p := range h.door.problems() {
		if p.Kind == orderGuessed && p.Subject == h.path(name) {
			_, names, _ := strings.Cut(p.Line(), "alone: ")
			return strings.Fields(names)
		}
	}
	return nil
}

func (h *host) move(from, to string) {
	h.outlive(to)
	h.must(os.Rename(h.path(from), h.path(to)))
}

func (h *host) remove(name string) {
	h.outlive(name)
	h.must(os.Remove(h.path(name)))
}

// outlive returns when new files get a later birth time than the named one, if that has any. The kernel's clock
// advances in ticks, and only the birth time tells a file that has reused an inode from the one that had it.
func (h *host) outlive(name string) {
	old, err := os.OpenFile(h.path(name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer closeFile(old)
	if h.births != nil {
		h.births.pass(old)
		return
	}
	for born := birthTime(old); born != 0 && h.nextBirthTime() <= born; {
		time.Sleep(time.Millisecond)
	}
}

// nextBirthTime returns the birth time of a file that is created now, outside the directory of the logs.
func (h *host) nextBirthTime() int64 {
	probe, err := os.CreateTemp(filepath.Dir(h.dir), "probe")
	h.must(err)
	defer closeFile(probe)
	h.must(os.Remove(probe.Name()))
	return birthTime(probe)
}

func (h *host) content(name string) string {
	text, err := os.ReadFile(h.path(name))
	h.must(err)
	return string(text)
}

func (h *host) link(target, name string) {
	h.must(os.MkdirAll(filepath.Dir(h.path(name)), 0o700))
	h.must(os.Symlink(target, h.path(name)+".new"))
	h.move(name+".new", name)
}

// compressors saves the megabyte that a new one allocates.
var compressors = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.HuffmanOnly)
	return w
}}

func gzipped(text string) string {
	var b bytes.Buffer
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	w.Reset(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.String()
}

// compress replaces a file by a gzip file with the same time, as logrotate does. between runs while both exist.
func (h *host) compress(name string, between func()) {
	info, err := os.Stat(h.path(name))
	h.must(err)
	packed := gzipped(h.content(name))
	h.write(name+".gz", packed[:len(packed)/2])
	between()
	h.write(name+".gz", packed[len(packed)/2:])
	h.must(os.Chtimes(h.path(name+".gz"), info.ModTime(), info.ModTime()))
	h.remove(name)
}

// unsyncedFS spares tests without power cuts the time of syncs.
type unsyncedFS struct{ segment.FS }

type unsyncedFile struct{ segment.File }

func (unsyncedFS) SyncDir(string) error { return nil }
func (unsyncedFile) Sync() error        { return nil }

func (u unsyncedFS) Open(name string) (segment.File, error) {
	f, err := u.FS.Open(name)
	return unsyncedFile{f}, err
}

func (h *host) skipSyncs() { h.o.FS = unsyncedFS{segment.OS()} }
