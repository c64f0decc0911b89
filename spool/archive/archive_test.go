package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
)

func options(dir string) spool.Options {
	return spool.Options{Dir: dir, SegmentBytes: 64 << 10, QueueFileEntries: 100, KeepUnread: true, FS: testfs.New(), StallLimit: time.Hour}
}

// testMessage is message i: its queue and all that a producer can give it depend
// on i.
func testMessage(i int) message.Message {
	m := message.Message{
		Topic: []string{"orders", "flights"}[i%2], QueueID: int32(i % 3), Flag: int32(i), BornTimestamp: 1_700_000_000_000 + int64(i),
		BornHost: netip.MustParseAddrPort("10.0.0.7:1234"), Body: fmt.Appendf(nil, "%d %s", i, strings.Repeat("b", i%40)),
	}
	if i%5 == 0 {
		m.BornHost = netip.MustParseAddrPort("[fe80::7]:1234")
	}
	if i%4 > 0 { // some producers set no unique key
		m.SetProperty(message.PropertyUniqueKey, fmt.Sprintf("K%d", i))
	}
	m.SetProperty("user", fmt.Sprint(i))
	return m
}

func store(t testing.TB, dir string, from, to int) {
	t.Helper()
	s, err := spool.Open(options(dir))
	if err != nil {
		t.Fatal(err)
	}
	for i := from; i < to; i++ {
		m := testMessage(i)
		var b spool.Batch
		if _, err := b.Add(s.Queue(m.Topic, m.QueueID), &m); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.Append(&b), s.WaitDurable(t.Context(), b.End())); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Cursor("core", s.Queue("orders", 0), 1); err != nil {
		t.Fatal(err)
	}
	if err := stop(t.Context(), s); err != nil {
		t.Fatal(err)
	}
}

// contents lists the bodies of a store in the order of the log, and checks the
// store as well.
func contents(t testing.TB, dir string) (bodies []string) {
	t.Helper()
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.Walk(context.Background(), offline.Walk{Record: func(v *message.View) bool {
		bodies = append(bodies, string(v.Body()))
		return true
	}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Verify(context.Background(), func(f offline.Finding) { t.Errorf("%s", f) }, nil); err != nil {
		t.Fatal(err)
	}
	return bodies
}

func bodies(from, to int) (list []string) {
	for i := from; i < to; i++ {
		m := testMessage(i)
		list = append(list, string(m.Body))
	}
	return list
}

func save(t testing.TB, dir, path string, o ExportOptions) (Exported, error) {
	t.Helper()
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	o.Path = path
	return Export(t.Context(), s, o)
}

func exported(t testing.TB, n int) (dir, path string) {
	t.Helper()
	dir, path = t.TempDir(), filepath.Join(t.TempDir(), "x.sluice")
	store(t, dir, 0, n)
	if done, err := save(t, dir, path, ExportOptions{}); err != nil || done.Frames != int64(n) {
		t.Fatalf("%+v %v", done, err)
	}
	return dir, path
}

func TestImportCompressesAndDeletesNothing(t *testing.T) {
	fixture.Slow(t)
	const n = 3000
	_, path := exported(t, n)
	o := ImportOptions{Path: path, Store: options(t.TempDir())}
	o.Store.MaxBytes = 320 << 10
	if _, err := Import(t.Context(), o); !errors.Is(err, spool.ErrFull) {
		t.Fatalf("an import that does not fit returns %v", err)
	}
	o.Store.CompressBacklog = true
	_, err := Import(t.Context(), o)
	if got := contents(t, o.Store.Dir); err != nil || !slices.Equal(got, bodies(0, n)) {
		t.Errorf("the store has %d of %d messages: %v", len(got), n, err)
	}
}

// TestGoldenFormat keeps the format as it is drawn.
func TestGoldenFormat(t *testing.T) {
	queue := int32(3)
	h := Header{ID: [16]byte{1, 2, 3}, Made: 4, LogBegin: 5, LogEnd: 6, Selection: Selection{Topic: "o", Queue: &queue}}
	b, err := h.encode()
	if err != nil {
		t.Fatal(err)
	}
	b = append(b, totals{2, 300, 7}.encode()...)
	const want = "534c554943455801" + "01020300000000000000000000000000" + "0000000000000004" + "0000000000000005" + "0000000000000006" +
		"00000017" + "7b22746f706963223a226f222c227175657565223a337d" + "fc61ae38" +
		"00000000" + "0000000000000002" + "000000000000012c" + "00000007" + "e02f93a0"
	if got := fmt.Sprintf("%x", b); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestExportSelects(t *testing.T) {
	dir := t.TempDir()
	store(t, dir, 0, 30)
	queue := int32(0)
	for name, tt := range map[string]struct {
		selection Selection
		want      int
		unread    int
	}{
		"all":    {Selection{}, 30, 0},
		"topic":  {Selection{Topic: "orders"}, 15, 0},
		"queue":  {Selection{Topic: "orders", Queue: &queue}, 5, 0},
		"cursor": {Selection{Cursor: "core"}, 4, 5},
		"later":  {Selection{Since: 1 << 60}, 0, 0},
	} {
		path := filepath.Join(t.TempDir(), "x")
		done, err := save(t, dir, path, ExportOptions{Selection: tt.selection})
		if err != nil || done.Frames != int64(tt.want) || len(done.Unread) != tt.unread {
			t.Errorf("%s: %+v %v", name, done, err)
		}
		if _, frames, err := Check(path); err != nil || frames != int64(tt.want) {
			t.Errorf("%s: %d frames, %v", name, frames, err)
		}
	}
	if _, err := save(t, dir, filepath.Join(t.TempDir(), "x"), ExportOptions{Selection: Selection{Cursor: "cor"}}); err == nil {
		t.Error("a cursor that is not there is accepted")
	}
}

// TestExportPassesDamageAndDeleted: neither damaged records nor those of a
// deleted topic are in an export.
func TestExportPassesDamageAndDeleted(t *testing.T) {
	dir := t.TempDir()
	store(t, dir, 0, 20)
	s, err := spool.Open(options(dir))
	if err == nil {
		err = errors.Join(s.DeleteTopic("flights"), stop(t.Context(), s))
	}
	if err != nil {
		t.Fatal(err)
	}
	damage(t, filepath.Join(dir, "commitlog", segment.FileName(0)), 50) // message 0, of orders
	passed := 0
	done, err := save(t, dir, filepath.Join(t.TempDir(), "x"), ExportOptions{Damage: func(offline.Damage) { passed++ }})
	if err != nil || done.Frames != 9 || done.Damaged != 1 || passed != 1 {
		t.Errorf("%+v %v, %d passed", done, err, passed)
	}
}

func TestExportLeavesOutWhatWaitsForADeletedTopic(t *testing.T) {
	dir := t.TempDir()
	s, err := spool.Open(options(dir))
	if err != nil {
		t.Fatal(err)
	}
	var b spool.Batch
	for _, topic := range []string{"deleted", "kept"} {
		m := message.Message{Topic: message.TopicWheelTimer, Properties: message.AppendProperty(nil, message.PropertyRealTopic, topic)}
		if _, err := b.Add(s.Queue(m.Topic, 0), &m); err != nil {
			t.Fatal(err)
		}
		s.Queue(topic, 0)
	}
	if err := errors.Join(s.Append(&b), s.DeleteTopic("deleted"), stop(t.Context(), s)); err != nil {
		t.Fatal(err)
	}
	if done, err := save(t, dir, filepath.Join(t.TempDir(), "x"), ExportOptions{}); err != nil || done.Frames != 1 {
		t.Errorf("%+v, %v; want one message", done, err)
	}
}

func damage(t testing.TB, path string, at int) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		data[at] ^= 0x20
		err = os.WriteFile(path, data, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// exportResumes: whatever was written of an export, it becomes
// the very same file; with less than the header another of the same messages.
func exportResumes(t *testing.T, stride int) {
	dir, path := exported(t, 12)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r, closeFile, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	header := r.pos
	closeFile()
	for n := len(whole); n >= 0; n -= stride {
		path := filepath.Join(t.TempDir(), "x")
		if err := os.WriteFile(partOf(path), whole[:n], 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := save(t, dir, path, ExportOptions{}); !errors.Is(err, ErrHalf) {
			t.Fatalf("length %d without resume: %v", n, err)
		}
		done, err := save(t, dir, path, ExportOptions{Resume: true, FS: testfs.New()})
		if err != nil || done.Frames != 12 {
			t.Fatalf("length %d: %+v %v", n, done, err)
		}
		got, err := os.ReadFile(path)
		if err != nil || int64(n) >= header && !bytes.Equal(got, whole) {
			t.Fatalf("length %d: %d bytes, another file: %v", n, len(got), err)
		}
		if _, err := os.Stat(partOf(path)); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("length %d: the half file stays: %v", n, err)
		}
		if _, frames, err := Check(path); err != nil || frames != 12 {
			t.Fatalf("length %d: %d frames, %v", n, frames, err)
		}
	}
}

func TestExportResumesSample(t *testing.T) { exportResumes(t, 17) }

func TestExportDoesNotResumeAnother(t *testing.T) {
	_, path := exported(t, 12)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	other := t.TempDir()
	store(t, other, 1, 13)
	next := filepath.Join(t.TempDir(), "x")
	if err := os.WriteFile(partOf(next), whole[:len(whole)-40], 0o644); err != nil {
		t.Fatal(err)
	}
	for _, selection := range []Selection{{}, {Topic: "orders"}} {
		if _, err := save(t, other, next, ExportOptions{Resume: true, Selection: selection}); !errors.Is(err, ErrOther) {
			t.Errorf("%+v: %v", selection, err)
		}
	}
	if _, err := save(t, other, path, ExportOptions{}); !errors.Is(err, fs.ErrExist) {
		t.Errorf("over a file that is there: %v", err)
	}
}

// TestCheckFindsEveryFlippedByteAndLength: no change of an export goes unseen,
// and messages before it are still had.
func TestCheckFindsEveryFlippedByteAndLength(t *testing.T) {
	fixture.Slow(t)
	_, path := exported(t, 5)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	check := func(data []byte) error {
		r, err := NewReader(bytes.NewReader(data), int64(len(data)))
		for err == nil {
			if _, err = r.Next(); err == nil && r.Frames() > 5 {
				t.Fatal("more messages than there are")
			}
		}
		return err
	}
	if err := check(whole); orNil(err) != nil {
		t.Fatal(err)
	}
	for i := range whole {
		if err := check(whole[:i]); !errors.Is(err, ErrTruncated) {
			t.Errorf("cut at %d: %v", i, err)
		}
		flipped := slices.Clone(whole)
		flipped[i] ^= 0x11
		if err := check(flipped); orNil(err) == nil {
			t.Errorf("flipped byte %d is not seen", i)
		}
	}
	if err := check(append(slices.Clone(whole), 0)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a byte more: %v", err)
	}
}

// TestImportKeepsWhatProducersGave.
func TestImportKeepsWhatProducersGave(t *testing.T) {
	_, path := exported(t, 50)
	dir := t.TempDir()
	store(t, dir, 100, 103)
	done, err := Import(t.Context(), ImportOptions{Path: path, Store: options(dir)})
	if err != nil || done.Frames != 50 || done.Earlier != 0 {
		t.Fatalf("%+v %v", done, err)
	}
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	i := -3
	next := map[string]int64{}
	if _, err := s.Walk(t.Context(), offline.Walk{Record: func(v *message.View) bool {
		name := offline.QueueName(string(v.Topic()), v.QueueID())
		if v.QueueOffset() != next[name] {
			t.Errorf("%s: offset %d, want %d", name, v.QueueOffset(), next[name])
		}
		next[name]++
		if i++; i <= 0 {
			return true
		}
		want := testMessage(i - 1)
		if string(v.Topic()) != want.Topic || v.QueueID() != want.QueueID || v.Flag() != want.Flag || v.BornHost() != want.BornHost ||
			v.BornTimestamp() != want.BornTimestamp || !bytes.Equal(v.Body(), want.Body) || !bytes.Equal(v.Properties(), want.Properties) {
			t.Errorf("message %d: %s %q", i-1, v.Topic(), v.Body())
		}
		return true
	}}); err != nil || i != 50 {
		t.Errorf("%d messages: %v", i, err)
	}
	again, err := Import(t.Context(), ImportOptions{Path: path, Store: options(dir)})
	if err != nil || again.Frames != 50 || again.Earlier != 50 {
		t.Errorf("again: %+v %v", again, err)
	}
	if got := contents(t, dir); len(got) != 53 {
		t.Errorf("%d messages after importing twice", len(got))
	}
}

func TestImportRefusesDamage(t *testing.T) {
	_, path := exported(t, 20)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{
		"truncated": whole[:len(whole)*2/3],
		"flipped":   append(append(slices.Clone(whole[:len(whole)/2]), whole[len(whole)/2]^1), whole[len(whole)/2+1:]...),
		"empty":     nil,
		"text":      bytes.Repeat([]byte("no export "), 50),
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "x")
			if err := os.WriteFile(path, data, 0o644); err != nil {
				t.Fatal(err)
			}
			dir := filepath.Join(t.TempDir(), "new")
			done, err := Import(t.Context(), ImportOptions{Path: path, Store: options(dir)})
			if err == nil || done.Frames != 0 || !strings.Contains(err.Error(), path) {
				t.Fatalf("%+v %v", done, err)
			}
			if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("a store was made: %v", err)
			}
			if len(data) < 600 {
				return
			}
			done, err = Import(t.Context(), ImportOptions{Path: path, Store: options(dir), Partial: true})
			if err != nil || done.Left == nil || done.Frames < 5 || done.Frames > 15 {
				t.Fatalf("partial: %+v %v", done, err)
			}
			if got := contents(t, dir); !slices.Equal(got, bodies(0, int(done.Frames))) {
				t.Errorf("partial: %q", got)
			}
			// The whole file, when it is found later, adds what was missing.
			if err := os.WriteFile(path, whole, 0o644); err != nil {
				t.Fatal(err)
			}
			if done, err = Import(t.Context(), ImportOptions{Path: path, Store: options(dir)}); err != nil || done.Frames != 20 {
				t.Fatalf("the rest: %+v %v", done, err)
			}
			if got := contents(t, dir); !slices.Equal(got, bodies(0, 20)) {
				t.Errorf("the rest: %q", got)
			}
		})
	}
}
