package offline_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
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
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
)

func options(dir string) spool.Options {
	return spool.Options{
		FS: testfs.New(), StallLimit: time.Hour,
		Dir: dir, SegmentBytes: 64 << 10, QueueFileEntries: 100, Index: index.Geometry{Slots: 40, Entries: 400},
		StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"),
	}
}

// stopped makes a store of n messages in two queues of orders, and some of a
// topic that was deleted, and stops it properly.
func stopped(t testing.TB, n int) string {
	t.Helper()
	dir := t.TempDir()
	s := open(t, dir)
	fill(t, s, n)
	close(t, s)
	return dir
}

func open(t testing.TB, dir string) *spool.Spool {
	t.Helper()
	s, err := spool.Open(options(dir))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func close(t testing.TB, s *spool.Spool) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Run(ctx); err != nil {
		t.Fatal(err)
	}
}

func fill(t testing.TB, s *spool.Spool, n int) {
	t.Helper()
	for i := range n {
		add(t, s, "orders", int32(i%2), i)
		if i == n/2 {
			add(t, s, "gone", 0, i)
			if err := s.DeleteTopic("gone"); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := s.Cursor("core", s.Queue("orders", 1), 1); err != nil {
		t.Fatal(err)
	}
}

func add(t testing.TB, s *spool.Spool, topic string, queue int32, i int) {
	t.Helper()
	m := message.Message{Body: fmt.Appendf(nil, "%d %s", i, strings.Repeat("x", 500)), BornTimestamp: int64(i),
		BornHost: netip.MustParseAddrPort("10.0.0.7:1234")}
	m.SetProperty(message.PropertyTags, fmt.Sprintf("t%d", i%3))
	m.SetProperty(message.PropertyUniqueKey, fmt.Sprintf("%s-%d", topic, i))
	var b spool.Batch
	if _, err := b.Add(s.Queue(topic, queue), &m); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Append(&b), s.WaitDurable(t.Context(), b.End())); err != nil {
		t.Fatal(err)
	}
}

func verify(t testing.TB, dir string) (sum offline.Summary, findings []string) {
	t.Helper()
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	sum, err = s.Verify(t.Context(), func(f offline.Finding) { findings = append(findings, f.String()) }, nil)
	if err != nil {
		t.Fatal(err)
	}
	if sum.Findings != len(findings) {
		t.Errorf("%d findings, %d were told", sum.Findings, len(findings))
	}
	return sum, findings
}

func snapshot(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func change(t testing.TB, path string, f func(data []byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, f(data), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func flip(t testing.TB, path string, at int) {
	t.Helper()
	change(t, path, func(data []byte) []byte { data[at] ^= 0x10; return data })
}

func logFile(dir string, base int64) string {
	return filepath.Join(dir, "commitlog", segment.FileName(base))
}

// TestVerifyOfASoundStore: clean, crashed, on a medium without a lock file, and
// nothing is ever written.
func TestVerifyOfASoundStore(t *testing.T) {
	dir := stopped(t, 300)
	crashed := t.TempDir()
	s := open(t, crashed)
	fill(t, s, 300)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{dir, crashed} {
		if err := os.Remove(filepath.Join(dir, "lock")); err != nil {
			t.Fatal(err)
		}
		before := snapshot(t, dir)
		sum, findings := verify(t, dir)
		if sum.Records != 301 || len(findings) > 0 || sum.End.Torn {
			t.Errorf("%+v %v", sum, findings)
		}
		if !maps.Equal(before, snapshot(t, dir)) {
			t.Error("files changed")
		}
	}
	if sum, _ := verify(t, dir); sum.Units != 300 || sum.Queues != 2 {
		t.Errorf("%+v", sum)
	}
}

func TestOpenRefuses(t *testing.T) {
	if _, err := offline.Open(t.TempDir()); !errors.Is(err, offline.ErrNotAStore) {
		t.Errorf("an empty directory: %v", err)
	}
	dir := stopped(t, 3)
	s := open(t, dir)
	if _, err := offline.Open(dir); !errors.Is(err, offline.ErrInUse) {
		t.Errorf("a store in use: %v", err)
	}
	close(t, s)
	reader, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := spool.Open(options(dir)); !errors.Is(err, segment.ErrLocked) {
		t.Errorf("opened while it is read: %v", err)
	}
	reader.Close()
	close(t, open(t, dir))
}

// TestVerifyFindsEveryFlippedByte flips bytes all over the records of a store:
// each costs one range of the log and nothing behind it.
func TestVerifyFindsEveryFlippedByte(t *testing.T) {
	fixture.Slow(t)
	dir := stopped(t, 300)
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	var starts []int64
	end, err := s.Walk(t.Context(), offline.Walk{Record: func(v *message.View) bool {
		starts = append(starts, v.PhysicalOffset())
		return true
	}})
	s.Close()
	if err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		start := starts[i*7]
		at := start + int64(i*16) // through the fields of the record
		path := logFile(dir, at>>16<<16)
		flip(t, path, int(at&0xFFFF))
		sum, findings := verify(t, dir)
		if sum.Damaged != 1 || sum.Records != 300 || sum.End != end || !strings.HasPrefix(findings[0], fmt.Sprintf("log offset %d to ", start)) {
			t.Errorf("byte %d of the record at %d: %+v %q", i*16, start, sum, findings)
		}
		flip(t, path, int(at&0xFFFF))
	}
}

func TestVerifyFindsDamageOfEveryKind(t *testing.T) {
	fixture.Slow(t)
	queue := func(dir string) string { return filepath.Join(dir, "consumequeue", "orders", "0", segment.FileName(0)) }
	for name, tt := range map[string]struct {
		damage func(t *testing.T, dir string)
		want   string // part of a finding
	}{
		"unit points elsewhere": {func(t *testing.T, dir string) { flip(t, queue(dir), 5*20+7) }, "queue orders/0 offset 5 to 6: units do not fit their records"},
		"unit has another size": {func(t *testing.T, dir string) { flip(t, queue(dir), 5*20+11) }, "another size"},
		"unit has another tag":  {func(t *testing.T, dir string) { flip(t, queue(dir), 5*20+19) }, "another tag"},
		"units are zeros": {func(t *testing.T, dir string) {
			change(t, queue(dir), func(b []byte) []byte { clear(b[100:200]); return b })
		}, "queue orders/0 offset 5 to 10: no unit was written"},
		"queue file is gone": {func(t *testing.T, dir string) {
			if err := os.RemoveAll(filepath.Dir(queue(dir))); err != nil {
				t.Fatal(err)
			}
		}, "queue orders/0: it has no files"},
		"cursors are no JSON": {func(t *testing.T, dir string) {
			change(t, filepath.Join(dir, "cursors.json"), func(b []byte) []byte { return b[:len(b)/2] })
		}, "cursors.json"},
		"cursor is beyond the end": {func(t *testing.T, dir string) {
			change(t, filepath.Join(dir, "cursors.json"), func([]byte) []byte {
				return []byte(`{"cursors":[{"name":"core","topic":"orders","queue":1,"offset":900}]}`)
			})
		}, "the queue ends at 150"},
		"a changed table": {func(t *testing.T, dir string) {
			change(t, filepath.Join(dir, "cursors.json"), func(b []byte) []byte { return bytes.Replace(b, []byte("core"), []byte("care"), 1) })
		}, "cursors.json: checksum does not match"},
		"a changed tombstone": {func(t *testing.T, dir string) {
			change(t, filepath.Join(dir, "deleted.log"), func(b []byte) []byte { return append(bytes.Replace(b, []byte("gone"), []byte("gene"), 1), b...) })
		}, "deleted.log: line 1 is damaged"},
		"a changed last tombstone": {func(t *testing.T, dir string) {
			change(t, filepath.Join(dir, "deleted.log"), func(b []byte) []byte { return bytes.Replace(b, []byte("gone"), []byte("gene"), 1) })
		}, "queue gone/0: it has no files"},
		"both slots of the checkpoint": {func(t *testing.T, dir string) {
			flip(t, filepath.Join(dir, "checkpoint"), 1024+30)
			flip(t, filepath.Join(dir, "checkpoint"), 1536+30)
		}, "checkpoint: neither"},
		"a log file is missing": {func(t *testing.T, dir string) {
			if err := os.Remove(logFile(dir, 64<<10)); err != nil {
				t.Fatal(err)
			}
		}, "log offset 65536 to 131072: the log file is missing"},
		"a log file is long": {func(t *testing.T, dir string) {
			change(t, logFile(dir, 64<<10), func(b []byte) []byte { return append(b, "more"...) })
		}, "log file 00000000000000065536: it is 4 bytes too long"},
		"a log file is short": {func(t *testing.T, dir string) {
			if err := os.Truncate(logFile(dir, 64<<10), 30000); err != nil {
				t.Fatal(err)
			}
		}, "to 131072: record truncated"},
		"the log's end is zeros": {func(t *testing.T, dir string) {
			change(t, logFile(dir, 128<<10), func(b []byte) []byte { clear(b[20000:]); return b })
		}, "the end of the log is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := stopped(t, 300)
			tt.damage(t, dir)
			sum, findings := verify(t, dir)
			if !slices.ContainsFunc(findings, func(f string) bool { return strings.Contains(f, tt.want) }) {
				t.Errorf("no %q in %q (%+v)", tt.want, findings, sum)
			}
		})
	}
}

// TestVerifyAfterRecovery: what recovery mended is known, and nothing is wrong
// any more.
func TestVerifyAfterRecovery(t *testing.T) {
	dir := stopped(t, 300)
	flip(t, logFile(dir, 128<<10), 10000)
	if sum, _ := verify(t, dir); sum.Damaged != 1 || sum.Lost != 1 {
		t.Errorf("before: %+v", sum)
	}
	close(t, open(t, dir))
	sum, findings := verify(t, dir)
	if len(findings) > 0 || sum.Lost != 1 || sum.HoleBytes == 0 {
		t.Errorf("after: %+v %q", sum, findings)
	}
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	losses, err := s.Losses()
	if err != nil || len(losses) == 0 || losses[0].To-losses[0].From != sum.HoleBytes {
		t.Errorf("losses %+v: %v", losses, err)
	}
	if q, err := s.Quarantine(); err != nil || q.Count != 1 {
		t.Errorf("quarantine %+v: %v", q, err)
	}
}

// TestTornEndIsNoDamage: a crash left half of a burst that nobody was told of.
func TestTornEndIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	fill(t, s, 20)
	acknowledged := s.Stats().MaxOffset
	checkpoint, err := os.ReadFile(filepath.Join(dir, "checkpoint"))
	if err != nil {
		t.Fatal(err)
	}
	add(t, s, "orders", 0, 20)
	add(t, s, "orders", 0, 21)
	if err := errors.Join(s.Close(), os.WriteFile(filepath.Join(dir, "checkpoint"), checkpoint, 0o644)); err != nil {
		t.Fatal(err)
	}
	flip(t, logFile(dir, 0), int(acknowledged)+200)
	sum, findings := verify(t, dir)
	if !sum.End.Torn || sum.End.Offset != acknowledged || len(findings) > 0 {
		t.Errorf("%+v %q, acknowledged to %d", sum, findings, acknowledged)
	}
}

// TestApacheStore: records without a record CRC and a checkpoint of which
// nothing is known; units tell how far the log was.
func TestApacheStore(t *testing.T) {
	dir := stopped(t, 300)
	var log []byte
	for i := range int64(3) {
		data, err := os.ReadFile(logFile(dir, i<<16))
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, data...)
	}
	apache := plainCopy(t, log)
	sum, findings := verify(t, apache)
	if sum.Records < 200 || len(findings) > 0 {
		t.Fatalf("%+v %q", sum, findings)
	}
	flip(t, logFile(apache, 0), 5000)
	after, findings := verify(t, apache)
	if after.Damaged != 1 || after.Records != sum.Records-1 || after.Lost != 1 {
		t.Errorf("%+v %q", after, findings)
	}
}

// plainCopy writes the messages of a log as RocketMQ's broker does.
func plainCopy(t *testing.T, log []byte) (dir string) {
	t.Helper()
	dir = t.TempDir()
	const size = 64 << 10
	out, units := make([]byte, 4*size), [2][]byte{}
	at := 0
	var offsets [2]int64
	for len(log) > 8 {
		v, err := message.ViewOf(log)
		if errors.Is(err, message.ErrBlank) {
			n, _, _ := message.Head(log)
			log = log[n:]
			continue
		}
		if err != nil {
			break
		}
		log = log[v.Size():]
		if string(v.Topic()) != "orders" {
			continue
		}
		var m message.Message
		if err := message.Decode(v.Bytes(), &m); err != nil {
			t.Fatal(err)
		}
		m.QueueOffset = offsets[m.QueueID]
		offsets[m.QueueID]++
		if room := size - at%size; message.RecordSize(&m, false)+8 > room {
			copy(out[at:], message.BlankRecord(nil, int32(room)))
			at += room
		}
		m.PhysicalOffset = int64(at)
		rec, err := message.AppendRecord(nil, &m, false)
		if err != nil {
			t.Fatal(err)
		}
		tags, _ := message.Property(m.Properties, message.PropertyTags)
		units[m.QueueID] = appendUnit(units[m.QueueID], int64(at), len(rec), message.TagHash(tags))
		at += copy(out[at:], rec)
	}
	for i := 0; i <= at/size; i++ {
		write(t, logFile(dir, int64(i*size)), out[i*size:(i+1)*size])
	}
	for id, data := range units {
		write(t, filepath.Join(dir, "consumequeue", "orders", fmt.Sprint(id), segment.FileName(0)), append(data, make([]byte, 4000)...))
	}
	write(t, filepath.Join(dir, "checkpoint"), make([]byte, 4096))
	return dir
}

func appendUnit(b []byte, at int64, size int, tags int64) []byte {
	b = binaryAppend(b, uint64(at), 8)
	b = binaryAppend(b, uint64(size), 4)
	return binaryAppend(b, uint64(tags), 8)
}

func binaryAppend(b []byte, v uint64, n int) []byte {
	for i := n - 1; i >= 0; i-- {
		b = append(b, byte(v>>(8*i)))
	}
	return b
}

func write(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
		t.Fatal(err)
	}
}
