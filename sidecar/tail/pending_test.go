package tail

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

// firstLine is so long that a write to its file causes no scan.
var firstLine = strings.Repeat("h", 5<<10)

// notifyWrite appends to logs, and runs the pass that the events cause.
func (h *host) notifyWrite(text string, names ...string) {
	for _, name := range names {
		h.write(name, text)
		h.door.written(h.path(name))
	}
	h.door.pass(h.t.Context())
}

// newPendingHost returns a host whose clock stands still, with the line "pending" read but not stored.
func newPendingHost(t *testing.T) *host {
	h, now := newHost(t, "*.log"), time.Now()
	h.now = func() time.Time { return now }
	h.write("app.log", firstLine+"\n")
	h.read()
	h.notifyWrite("pending\n", "app.log")
	if len(h.Stored()) != 1 || h.door.pendingBytes == 0 {
		t.Fatalf("%d lines are stored, and %d bytes pending", len(h.Stored()), h.door.pendingBytes)
	}
	return h
}

func TestPendingLinesAreStoredOnce(t *testing.T) {
	for name, event := range map[string]func(*host){
		"truncation":         (*host).truncate,
		"copytruncate":       (*host).copyTruncate,
		"rename":             (*host).rename,
		"deletion":           func(h *host) { h.remove("app.log") },
		"kill":               (*host).kill,
		"save and kill":      (*host).stop,
		"power cut":          func(h *host) { h.cutPower(h.flushed) },
		"kill, copytruncate": func(h *host) { h.kill(); h.copyTruncate() },
		"full stream":        func(h *host) { h.Fail(errFull); h.read(); h.Fail(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newPendingHost(t)
			event(h)
			h.write("app.log", "next\n")
			h.expect(firstLine, "pending", "next")
			h.expectGaps()
		})
	}
}

func TestPendingLinesAreStoredByThePassThatFindsATruncation(t *testing.T) {
	h := newPendingHost(t)
	h.truncate()
	h.notifyWrite("", "app.log")
	h.kill()
	h.expect(firstLine, "pending")
}

func TestPendingLinesThatAreTruncatedWhileTheStreamIsFullAreAGap(t *testing.T) {
	h := newPendingHost(t)
	h.Fail(errFull)
	h.truncate()
	h.read()
	h.Fail(nil)
	h.expect(firstLine)
	h.expectGaps("file-vanished 8")
}

func TestPendingBytesAreBounded(t *testing.T) {
	h := newPendingHost(t)
	h.notifyWrite(strings.Repeat(firstLine+"\n", 13), "app.log")
	if len(h.Stored()) != 15 || h.door.pendingBytes != 0 {
		t.Fatalf("a large chunk leaves %d lines stored, and %d bytes pending", len(h.Stored()), h.door.pendingBytes)
	}
	var names []string
	for n := range 20 {
		names = append(names, fmt.Sprint(n, ".log"))
		h.write(names[n], firstLine+"\n")
	}
	h.read()
	h.notifyWrite(strings.Repeat(firstLine+"\n", 12), names...)
	if n := h.door.pendingBytes; n > maxPendingBytes || n < maxPendingBytes-maxPendingChunk {
		t.Errorf("%d bytes are pending", n)
	}
	if h.read(); len(h.Stored()) != 15+20*13 || h.door.pendingBytes != 0 {
		t.Errorf("%d lines are stored, and %d bytes pending", len(h.Stored()), h.door.pendingBytes)
	}
}

// runWithEvents runs the input on a log that has firstLine. write appends a line and sends the event.
func (h *host) runWithEvents() (write func(line string), stop func()) {
	events := make(chan fsnotify.Event)
	h.o.Poll = time.Hour
	h.write("app.log", firstLine+"\n")
	stop = h.runWith(func() (notifier, error) {
		return notifier{events: events, add: func(string) error { return nil }}, nil
	})
	time.Sleep(time.Second)
	return func(line string) {
		h.write("app.log", line+"\n")
		events <- fsnotify.Event{Name: h.path("app.log"), Op: fsnotify.Write}
		synctest.Wait()
	}, stop
}

func TestLinesOfABusyLogShareAStore(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		h := newHost(t, "*.log")
		write, stop := h.runWithEvents()
		defer stop()
		var stored []int
		for range 8 {
			write("line")
			stored = append(stored, len(h.Stored())-1)
			time.Sleep(100 * time.Millisecond)
		}
		synctest.Sleep(storeEvery - 100*time.Millisecond)
		if got, want := append(stored, len(h.Stored())-1), []int{1, 1, 1, 4, 4, 4, 7, 7, 8}; !slices.Equal(got, want) {
			t.Errorf("lines stored after each write and at the end: %v, want %v", got, want)
		}
	})
}

func TestABusyLogIsReadBetweenStores(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		h := newHost(t, "*.log")
		write, stop := h.runWithEvents()
		write("a")
		write("b")
		synctest.Sleep(gather)
		h.truncate()
		stop()
		if got := ingesttest.Bodies(h.Stored())[1:]; !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("stored %q", got)
		}
	})
}

func TestPendingLinesArriveOnceAndInOrder(t *testing.T) {
	fixture.Slow(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		h := newHistory(t, seed)
		for range 20 {
			h.event()
			if h.random.IntN(2) == 0 {
				h.makePending(h.programs[h.random.IntN(len(h.programs))])
			}
		}
		h.expectEveryLine()
	})
}

// makePending leaves a line of a program pending, unless a random event prevents it.
func (h *history) makePending(p *program) {
	p.want = append(p.want, fmt.Sprint(p.stem, len(p.want), firstLine))
	p.writeRaw(encode(p.Encoding, p.want[len(p.want)-1]+"\n"))
	h.read()
	for range 2 {
		p.writeLine()
		if h.door != nil {
			h.door.written(h.path(p.live()))
			h.door.pass(h.t.Context())
		}
	}
}
