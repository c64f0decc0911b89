package spool

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/pack"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// checkStore reads the files of a store that nobody has open, by code of its
// own, and demands that log and queues fit together: every record is whole and
// says its own place; the units of a queue are contiguous, ascend in the log
// and each point at a record of that queue and offset. With complete, every
// record of the log also has its unit. It returns the bodies per queue.
func checkStore(t testing.TB, dir string, entries int64, complete bool) map[string][]string {
	t.Helper()
	log, dead := checkLog(t, dir)
	units := checkUnits(t, dir, entries, log)
	out := make(map[string][]string)
	for key, recs := range log {
		for _, off := range sortedOffsets(recs) {
			r := recs[off]
			if r.phys < dead[key.topic] {
				continue
			}
			if complete && !units[key][r.phys] {
				t.Errorf("%s queue %d: record %d at %d has no unit", key.topic, key.id, off, r.phys)
			}
			name := fmt.Sprintf("%s/%d", key.topic, key.id)
			out[name] = append(out[name], r.body)
		}
	}
	return out
}

type queueKey struct {
	topic string
	id    int32
}

type logRecord struct {
	phys int64
	size int32
	tags int64
	body string
}

func sortedOffsets(m map[int64]logRecord) []int64 {
	var offs []int64
	for o := range m {
		offs = append(offs, o)
	}
	sort.Slice(offs, func(i, j int) bool { return offs[i] < offs[j] })
	return offs
}

// deletedAt reads from which log offset on the records of a topic count.
func deletedAt(t testing.TB, dir string) map[string]int64 {
	t.Helper()
	deleted, err := tombstones.Read(os.ReadFile, dir)
	if err != nil {
		t.Fatal(err)
	}
	return deleted
}

// checkLog walks the log. A queue's newest record of an offset counts: before
// it, the topic may have been deleted.
func checkLog(t testing.TB, dir string) (map[queueKey]map[int64]logRecord, map[string]int64) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "commitlog", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no log files in %s: %v", dir, err)
	}
	sort.Strings(files)
	log := make(map[queueKey]map[int64]logRecord)
	last := make(map[queueKey]int64)
	dead := deletedAt(t, dir)
	next, ended := int64(-1), false
	for _, name := range files {
		base, err := strconv.ParseInt(filepath.Base(name), 10, 64)
		if err != nil || next >= 0 && base != next {
			t.Fatalf("log file %s: want offset %d", name, next)
		}
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		next = base + int64(len(data))
		pos, rolled := walkFile(t, data, base, func(m *message.Message) {
			if ended {
				t.Fatalf("record at %d after the log's end", m.PhysicalOffset)
			}
			if m.SysFlag.Transaction() == message.TransactionRollback {
				return
			}
			k := queueKey{m.Topic, m.QueueID}
			if log[k] == nil {
				log[k] = make(map[int64]logRecord)
			} else if want := last[k] + 1; m.QueueOffset == 0 {
				log[k] = make(map[int64]logRecord)
			} else if m.QueueOffset != want {
				t.Errorf("%v: offset %d at %d, want %d", k, m.QueueOffset, m.PhysicalOffset, want)
			}
			last[k] = m.QueueOffset
			tags, _ := message.Property(m.Properties, "TAGS")
			log[k][m.QueueOffset] = logRecord{m.PhysicalOffset, m.StoreSize, message.TagHash(tags), string(m.Body)}
		})
		if !rolled {
			ended = true
			if binary.BigEndian.Uint64(data[pos-base:]) != 0 {
				t.Errorf("no zeros at the log's end %d", pos)
			}
		}
	}
	return log, dead
}

func walkFile(t testing.TB, data []byte, base int64, f func(*message.Message)) (pos int64, rolled bool) {
	t.Helper()
	for at := 0; ; {
		size, magic, ok := message.Head(data[at:])
		if ok && magic == message.MagicBlank && int(size) == len(data)-at {
			return base + int64(at), true
		}
		if size == 0 {
			return base + int64(at), false
		}
		var m message.Message
		if err := message.Verify(data[at:]); err != nil {
			t.Fatalf("record at %d: %v", base+int64(at), err)
		}
		if err := message.Decode(data[at:], &m); err != nil {
			t.Fatalf("record at %d: %v", base+int64(at), err)
		}
		if m.PhysicalOffset != base+int64(at) {
			t.Fatalf("record at %d says it is at %d", base+int64(at), m.PhysicalOffset)
		}
		f(&m)
		at += int(m.StoreSize)
	}
}

// checkUnits compares all queue files with the log and returns which records
// have a unit.
func checkUnits(t testing.TB, dir string, entries int64, log map[queueKey]map[int64]logRecord) map[queueKey]map[int64]bool {
	t.Helper()
	if _, err := os.Stat(filepath.Join(dir, consumequeue.PackedDir)); err == nil {
		return checkPackedUnits(t, dir, log)
	}
	return checkFileUnits(t, dir, entries, log)
}

func checkFileUnits(t testing.TB, dir string, entries int64, log map[queueKey]map[int64]logRecord) map[queueKey]map[int64]bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "consumequeue", "*", "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	sort.Strings(files)
	have := make(map[queueKey]map[int64]bool)
	lastPhys := make(map[queueKey]int64)
	for _, name := range files {
		id, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
		k := queueKey{filepath.Base(filepath.Dir(filepath.Dir(name))), int32(id)}
		base, err := strconv.ParseInt(filepath.Base(name), 10, 64)
		if err != nil || base%(entries*consumequeue.EntrySize) != 0 {
			t.Fatalf("queue file %s", name)
		}
		data, err := os.ReadFile(name)
		if err != nil || int64(len(data)) != entries*consumequeue.EntrySize {
			t.Fatalf("queue file %s has %d bytes: %v", name, len(data), err)
		}
		if have[k] == nil {
			have[k] = make(map[int64]bool)
			lastPhys[k] = -1
		}
		ended := false
		for i := int64(0); i < entries; i++ {
			u := consumequeue.DecodeEntry(data[i*consumequeue.EntrySize:])
			off := base/consumequeue.EntrySize + i
			if !consumequeue.Written(u) {
				ended = true
				if u != (consumequeue.Entry{}) {
					t.Errorf("%v: unit %d is neither valid nor zero: %+v", k, off, u)
				}
				continue
			}
			if ended {
				t.Errorf("%v: unit %d behind the end of the queue: %+v", k, off, u)
			}
			checkUnit(t, k, off, u, log[k], lastPhys[k])
			if !u.Gap {
				have[k][u.LogOffset] = true
				lastPhys[k] = u.LogOffset
			}
		}
	}
	return have
}

// checkPackedUnits does it for queues that package pack keeps. Records behind the last
// checkpoint get their units with the next start.
func checkPackedUnits(t testing.TB, dir string, log map[queueKey]map[int64]logRecord) map[queueKey]map[int64]bool {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, "checkpoint"))
	if err != nil {
		t.Error(err) // not Fatal: a hook may have called, with locks held
		return nil
	}
	have := make(map[queueKey]map[int64]bool)
	cp := checkpoint.Decode(data)
	for k, recs := range log {
		have[k] = make(map[int64]bool)
		for _, r := range recs {
			have[k][r.phys] = cp.Slot == nil || r.phys >= cp.Slot.Dispatched
		}
	}
	if cp.Slot == nil {
		return have
	}
	if cp.Slot.FileEntries > 0 { // packing has not reached a checkpoint, so the files count
		for k, units := range checkFileUnits(t, dir, cp.Slot.FileEntries, log) {
			if have[k] != nil {
				maps.Copy(have[k], units)
			}
		}
		return have
	}
	r, err := pack.OpenReader(filepath.Join(dir, consumequeue.PackedDir), cp.Slot.Sequence)
	if err != nil {
		t.Error(err)
		return have
	}
	defer r.Close()
	for _, q := range r.Queues() {
		k, last := queueKey{q.Topic, q.ID}, int64(-1)
		if have[k] == nil {
			have[k] = make(map[int64]bool)
		}
		for at := q.Min(); at < q.Max(); at++ {
			var b [consumequeue.EntrySize]byte
			if n, err := r.Read(q, at, b[:]); n != 1 || err != nil {
				t.Errorf("%v: unit %d: %v", k, at, err)
				return have
			}
			u := consumequeue.DecodeEntry(b[:])
			checkUnit(t, k, at, u, log[k], last)
			if !u.Gap {
				have[k][u.LogOffset], last = true, u.LogOffset
			}
		}
	}
	return have
}

func checkUnit(t testing.TB, k queueKey, off int64, u consumequeue.Entry, recs map[int64]logRecord, last int64) {
	t.Helper()
	if u.Gap {
		return
	}
	if u.LogOffset <= last {
		t.Errorf("%v: unit %d at %d does not ascend from %d", k, off, u.LogOffset, last)
	}
	r, ok := recs[off]
	if !ok {
		for _, r := range recs {
			if r.phys <= u.LogOffset {
				t.Errorf("%v: unit %d points at %d, where no such record is", k, off, u.LogOffset)
				return
			}
		}
		return // its record was deleted with its segment
	}
	if r.phys != u.LogOffset || r.size != u.Size || r.tags != u.TagsCode {
		t.Errorf("%v: unit %d is %+v, its record %d bytes at %d tags %d", k, off, u, r.size, r.phys, r.tags)
	}
}
