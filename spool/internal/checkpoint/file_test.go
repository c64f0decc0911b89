package checkpoint

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
)

func slotAt(sequence, dispatched int64) Slot {
	return Slot{Sequence: sequence, SegmentBytes: MinSegmentBytes, Dispatched: dispatched, MaxSum: 3, MinSum: -1, FileEntries: 8}
}

// steps runs each step on one file and returns the file's content after each.
func steps(t testing.TB, each ...func(*File) error) (contents [][]byte) {
	t.Helper()
	path := filepath.Join(t.TempDir(), FileName)
	for _, step := range each {
		f, _, err := Open(segment.OS(), path)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(step(f), f.Close()); err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		contents = append(contents, data)
	}
	return contents
}

func save(dispatched int64) func(*File) error {
	return func(f *File) error { return f.Save(slotAt(f.NextSequence(), dispatched), dispatched, IndexState{}) }
}

func beginTruncation(f *File) error { return f.BeginTruncation(50, 100) }

func TestAFlippedBitCostsAtMostTheNewestSlot(t *testing.T) {
	data := steps(t, save(100), save(200), save(300))[2]
	for bit := range 8 * Size {
		data[bit/8] ^= 1 << (bit % 8)
		if st := Decode(data); st.Slot == nil || *st.Slot != slotAt(3, 300) && *st.Slot != slotAt(2, 200) || st.Truncation != nil {
			t.Fatalf("bit %d: %+v", bit, st)
		}
		data[bit/8] ^= 1 << (bit % 8)
	}
}

func TestTheNextSlotEndsATruncation(t *testing.T) {
	contents := steps(t, save(100), beginTruncation, save(50), (*File).ClearTruncation)
	if got := Decode(contents[1]).Truncation; got == nil || *got != (Truncation{Sequence: 1, Offset: 50, End: 100}) {
		t.Errorf("the intent is %+v", got)
	}
	clear(contents[3][SlotB:flushedAt]) // the older slot counts again
	for _, data := range contents[2:] {
		if st := Decode(data); st.Truncation != nil || st.Slot == nil {
			t.Errorf("after the next save: %+v", st)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, data := range steps(f, save(100), beginTruncation) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		st := Decode(data)
		if s := st.Slot; s != nil && (!ValidSegmentSize(s.SegmentBytes) || !bytes.Contains(append(bytes.Clone(data), make([]byte, Size)...), s.Encode())) {
			t.Errorf("decoded the slot %+v", s)
		}
		if st.Flushed < 0 || st.Truncation != nil && st.Slot == nil {
			t.Errorf("decoded %+v", st)
		}
	})
}
