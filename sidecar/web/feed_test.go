package web

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func TestDecompressedEventWaitsForItsMemory(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, _ := recordingDoor(t, Options{})
		others, want := d.o.Budget.Lease(membudget.Output), strings.Repeat("x", 1<<20)
		others.TryGrow(9 << 20)
		time.AfterFunc(time.Second, others.Release)
		f := output{Door: d, w: httptest.NewRecorder(), memory: d.o.Budget.Lease(membudget.Output)}
		defer f.release()
		m, began := message.Message{SysFlag: message.Compressed | message.CompressionZstd, Body: []byte(zstdStream(want))}, time.Now()
		if err := f.reserve(t.Context(), 20_000); err != nil {
			t.Fatal(err)
		}
		body, ok, err := f.plainBody(t.Context(), &m)
		if !ok || err != nil || string(body) != want || time.Since(began) != time.Second || f.memory.Size() < 20_000+cap(body) {
			t.Errorf("%d bytes in a lease of %d after %v: %v", cap(body), f.memory.Size(), time.Since(began), err)
		}
	})
}

func FuzzLocalPosition(f *testing.F) {
	path, err := ingest.New(ingest.Options{})
	fixture.Must(f, err)
	f.Add(int64(0), int64(7))
	f.Fuzz(func(t *testing.T, first, second int64) {
		var at localPosition
		at.set(0, max(first, 0), 0)
		at.set(2, max(second, 0), 0)
		topics := localTopics{path}
		if given, valid, err := topics.parse("t", topics.format(at)); err != nil || !slices.Equal(given, at.offsets) || !slices.Equal(valid, given) {
			t.Errorf("%s is read as %v and %v: %v", topics.format(at), given, valid, err)
		}
	})
}
