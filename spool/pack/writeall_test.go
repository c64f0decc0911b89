package pack

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/sluicemq/sluice/spool/internal/testfs"
)

func TestWriteAllEqualsWrite(t *testing.T) {
	const queues = 2500 // more than one run of the smallest blocks
	var files, catalogs [2][]byte
	for i, together := range []bool{false, true} {
		s, err := Open(testfs.New(), t.TempDir(), 0)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close() }() // the test reads nothing afterwards
		rng := rand.New(rand.NewPCG(1, 2))
		var all []*Queue
		for id := range int32(queues) {
			all = append(all, s.New("T", id))
		}
		for _, n := range []int{queues, 1, queues / 10, queues / 2, queues, queues / 50} {
			var writes []Write
			for _, at := range rng.Perm(queues)[:n] {
				w := Write{Queue: all[at], Offset: all[at].Max()}
				for range 1 + rng.IntN(1<<rng.IntN(6)) {
					w.Units = append(w.Units, unitOf(rng.Uint64())...)
				}
				if writes = append(writes, w); !together && err == nil {
					err = s.Write(w.Queue, w.Offset, w.Units)
				}
			}
			if together {
				err = s.WriteAll(writes)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		snapshot, err := s.Snapshot(1)
		if err != nil {
			t.Fatal(err)
		}
		catalogs[i] = snapshot.entries
		if files[i], err = os.ReadFile(s.path(unitsFile)); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(files[0], files[1]) || !bytes.Equal(catalogs[0], catalogs[1]) {
		t.Error("WriteAll leaves other units or another catalog than Write")
	}
}
