package progress

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestObsoleteSlotsAreReused(t *testing.T) {
	const saves = 100
	path := filepath.Join(t.TempDir(), FileName)
	f := Open(segment.OS(), path, 0)
	defer f.Close()
	for n := range int64(saves) {
		f.Saved(n)
		fixture.Must(t, f.Put(Entry{Cursor: uint64(n), Sequence: n, To: n}))
	}
	data, err := os.ReadFile(path)
	if err != nil || len(data) != 2*slotBytes {
		t.Errorf("the file has %d bytes: %v", len(data), err)
	}
	reopened := Open(segment.OS(), path, saves-1)
	for n := range int64(saves) {
		e, ok := reopened.Get(uint64(n))
		if ok != (n >= saves-2) || ok && e.To != n {
			t.Errorf("cursor %d has %+v, %t", n, e, ok)
		}
	}
}

func TestEntriesFromAfterABackupNeverApply(t *testing.T) {
	path := filepath.Join(t.TempDir(), FileName)
	fixture.Must(t, os.WriteFile(path, Entry{Cursor: 1, Sequence: 8}.encode(), 0o600))
	for _, sequence := range []int64{7, 8} {
		_, ok := Open(segment.OS(), path, sequence).Get(1)
		if ok {
			t.Errorf("the entry applies to save %d", sequence)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Entry{1, 2, 3, 1 << 40, 5}.encode())
	f.Add(make([]byte, slotBytes))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, ok := decode(b)
		if ok && !bytes.HasPrefix(b, e.encode()[:entryBytes+8]) {
			t.Errorf("%x is read as %+v", b, e)
		}
	})
}
