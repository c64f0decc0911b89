package held

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

// compressed returns a compressed file that has replaced a plain one, its bytes and its records.
func compressed(t *testing.T, sizes ...int) (File, []byte, []message.View) {
	t.Helper()
	dir := t.TempDir()
	s := newSet(t, dir)
	plain, records := put(t, s, apart, sizes...)
	source := func(add func(*message.View) bool) error {
		for i := range records {
			add(&records[i])
		}
		return nil
	}
	f, err := Measure(plain.From, plain.To, true, source)
	if err == nil {
		err = s.Put(f, source)
	}
	if files := newSet(t, dir).Files(); err != nil || !slices.Equal(files, []File{f}) {
		t.Fatalf("measured %v and found %v: %v", f, files, err)
	}
	data, err := os.ReadFile(filepath.Join(s.dir, f.Name()))
	if err != nil || int64(len(data)) != f.Size() {
		t.Fatalf("%v has %d bytes: %v", f, len(data), err)
	}
	return f, data, records
}

// unreadable counts the records that c lacks. Each must be in reported damage, and all others must be unchanged.
func unreadable(t *testing.T, c Content, records []message.View) (missing int) {
	t.Helper()
	var damage []Damage
	walked := map[int64]bool{}
	c.Each(0, func(v *message.View) bool {
		walked[v.PhysicalOffset()] = true
		return true
	}, func(d Damage) bool {
		damage = append(damage, d)
		return true
	})
	for _, want := range records {
		at := want.PhysicalOffset()
		v, ok, _ := c.Record(at)
		reported := slices.ContainsFunc(damage, func(d Damage) bool { return d.From <= at && at < d.To })
		if ok != walked[at] || ok == reported || ok && !bytes.Equal(v.Bytes(), want.Bytes()) {
			t.Fatalf("record at %d: found %v, walked %v, reported %v", at, ok, walked[at], reported)
		}
		if !ok {
			missing++
		}
	}
	return missing
}

func TestDamageCostsAtMostItsBlock(t *testing.T) {
	fixture.Slow(t)
	f, data, records := compressed(t, 9000, 9000, 9000, 9000, 9000, 9000, 9000, 0, 2*blockBytes)
	for at := range data {
		want := 3
		if int64(at) < f.indexLen() {
			want = 0
		}
		data[at] ^= 1 << (at % 8)
		if missing := unreadable(t, f.Content(data), records); missing > want || missing == 0 && want > 0 {
			t.Fatalf("byte %d costs %d records", at, missing)
		}
		data[at] ^= 1 << (at % 8)
		if unreadable(t, f.Content(data[:at]), records) == 0 {
			t.Fatalf("the first %d bytes have all records", at)
		}
	}
}

func FuzzBlocks(f *testing.F) {
	record, err := message.AppendRecord(nil, &message.Message{Topic: "t", Body: make([]byte, 99)}, true)
	if err != nil {
		f.Fatal(err)
	}
	message.Seal(record, 0, 500, 1)
	f.Add(appendBlock(nil, newEncoder(true), record, 500, 0))
	f.Fuzz(func(t *testing.T, blocks []byte) {
		file := File{From: 100, To: 9000, Bytes: 8000, Records: 1, Compressed: int64(len(blocks)) + 1}
		c := file.Content(append(make([]byte, entryLen), blocks...))
		if block := c.blockAt(0); block != nil { // so that the frame is decoded
			binary.BigEndian.PutUint32(block[4:], blockCRC(block, 0))
		}
		after := file.From
		c.Each(0, func(v *message.View) bool {
			if _, ok, _ := c.Record(v.PhysicalOffset()); !ok || v.PhysicalOffset() < after || v.PhysicalOffset() >= file.To {
				t.Fatalf("the record at %d follows %d; found again: %v", v.PhysicalOffset(), after, ok)
			}
			after = v.PhysicalOffset() + 1
			return true
		}, func(Damage) bool { return true })
	})
}
