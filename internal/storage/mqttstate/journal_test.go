package mqttstate

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// step makes the changes before the nth commit. The steps create, extend, compact and remove the file.
func (w *workload) step(n int) {
	switch w.change(8); n % 6 {
	case 2:
		w.store.journal.compactAt = 0
	case 4:
		for _, s := range w.sessions {
			s.Delete()
		}
	}
}

func TestPowerCutAtEveryStep(t *testing.T) {
	fixture.Slow(t)
	st, fsys, _ := openFaulty(t)
	w, cuts := newWorkload(st, 1), 0
	expectOneOf := func(states ...string) {
		for range 6 {
			cuts++
			if got := saved(t, cutPower(t, fsys, cuts)); !slices.Contains(states, got) {
				t.Fatalf("cut %d left\n%swant one of %q", cuts, got, states)
			}
		}
	}
	for n := range 12 {
		before := current(st)
		w.step(n)
		after := current(st)
		fsys.SetHook(func(faultfs.Op) *faultfs.Fault {
			expectOneOf(before, after)
			return nil
		})
		must(t, st.saver.Save())
		expectOneOf(after)
	}
}

func TestFailureAtEveryStep(t *testing.T) {
	fixture.Slow(t)
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		t.Run(cause.Error(), func(t *testing.T) { failAtEveryStep(t, cause) })
	}
}

func failAtEveryStep(t *testing.T, cause error) {
	for failing := 0; ; failing++ {
		st, fsys, _ := openFaulty(t)
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.N == failing {
				return &faultfs.Fault{Err: cause, Written: op.Len / 2}
			}
			return nil
		})
		w := newWorkload(st, uint64(failing))
		for n := range 7 {
			before := current(st)
			if w.step(n); st.saver.Save() != nil {
				if got := saved(t, cutPower(t, fsys, n)); got != before && got != current(st) {
					t.Fatalf("failure of operation %d left\n%s", failing, got)
				}
				w.change(2)
				must(t, st.saver.Save())
			}
			if got := saved(t, cutPower(t, fsys, n)); got != current(st) {
				t.Fatalf("failure of operation %d, step %d: got\n%swant\n%s", failing, n, got, current(st))
			}
		}
		if fsys.Ops() <= failing {
			return
		}
	}
}

func TestFullDisk(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		st, fsys, dir := openFaulty(t)
		run(t, st)
		s := st.Create("a", "", time.Hour)
		must(t, st.Sync(t.Context()))
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write {
				return &faultfs.Fault{Err: syscall.ENOSPC, Written: 10}
			}
			return nil
		})
		s.Subscribe(Subscription{Filter: "#"})
		for range 2 {
			if err := st.Sync(t.Context()); !errors.Is(err, syscall.ENOSPC) || !errors.Is(st.Err(), syscall.ENOSPC) {
				t.Errorf("Sync returned %v, and Err %v", err, st.Err())
			}
		}
		fsys.SetHook(nil)
		synctest.Sleep(retryDelay)
		if st.Err() != nil || saved(t, dir) != current(st) {
			t.Errorf("no recovery: %v, %s", st.Err(), saved(t, dir))
		}
	})
}

func TestNearlyFullDiskNeedsNoSnapshot(t *testing.T) {
	dir := t.TempDir()
	data, _ := sampleFile(t)
	torn := slices.Concat(data, data[len(magic):][:headerSize+5])
	must(t, os.WriteFile(filepath.Join(dir, fileName), torn, 0o600))
	fsys, err := faultfs.New(dir)
	must(t, err)
	st, restored := open(t, Options{Dir: dir, FS: fsys})
	s, full, before := restored.Sessions[0].Session, false, current(st)
	enqueue := func() { s.Enqueue(Delivery{Message: &Message{Payload: bytes.Repeat([]byte("new"), 500)}, QoS: 1}) }
	fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if got := saved(t, cutPower(t, fsys, op.N)); got != before && got != current(st) {
			t.Fatalf("a power cut before %+v left\n%s", op, got)
		}
		if op.Kind != faultfs.Write || !full && op.Off > 0 {
			return nil
		}
		if full {
			enqueue() // while the commit runs
		}
		return &faultfs.Fault{Err: syscall.ENOSPC, Written: op.Len / 2}
	})
	for _, full = range []bool{false, true, true, false} {
		enqueue()
		if err := st.saver.Save(); (err != nil) != full {
			t.Fatalf("disk full: %v; commit returned %v", full, err)
		} else if err == nil {
			before = current(st)
		}
		if files, _ := os.ReadDir(dir); len(files) != 1 || saved(t, cutPower(t, fsys, 0)) != before {
			t.Fatalf("files %v, saved\n%s", files, saved(t, dir))
		}
	}
}

// sampleFile returns a cleanly closed file with several frames, and its sessions.
func sampleFile(t testing.TB) (data []byte, sessions string) {
	dir := t.TempDir()
	st, _ := open(t, Options{Dir: dir})
	w := newWorkload(st, 3)
	for _, changes := range []int{8, 8, 8, 0} {
		w.change(changes)
		must(t, st.saver.Save())
	}
	return readFile(t, dir), current(st)
}

func TestEveryChangedByteIsDetectedOrHarmless(t *testing.T) {
	fixture.Slow(t)
	data, want := sampleFile(t)
	for i := range data {
		data[i] ^= 0x10
		loaded, _, err := readState(bytes.NewReader(data), int64(len(data)), time.Now())
		if inEmptyLastFrame := i >= len(data)-headerSize; inEmptyLastFrame && (err != nil || describe(loaded.export()) != want) {
			t.Fatalf("byte %d: sessions are lost: %v", i, err)
		} else if !inEmptyLastFrame && !errors.Is(err, errDamaged) {
			t.Fatalf("byte %d of %d: got %v", i, len(data), err)
		}
		data[i] ^= 0x10
	}
}

func TestDamagedFileIsQuarantined(t *testing.T) {
	data, _ := sampleFile(t)
	data[len(data)/2]++
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, fileName), data, 0o600))
	_, restored, err := Open(Options{Dir: dir})
	must(t, err)
	kept, err := os.ReadFile(filepath.Join(dir, fileName+".damaged"))
	if err != nil || !bytes.Equal(kept, data) || len(restored.Sessions) > 0 || !errors.Is(restored.Damage, errDamaged) {
		t.Errorf("got %+v, %v", restored, err)
	}
	if got := saved(t, dir); got != "" {
		t.Errorf("the next start found %s", got)
	}
}

// FuzzReadState reads its input as a file, and as the body of an intact frame. Whatever loads must survive a snapshot.
func FuzzReadState(f *testing.F) {
	data, _ := sampleFile(f)
	first, _, err := readHeader(bytes.NewReader(data[len(magic):]))
	must(f, err)
	f.Add(data)
	f.Add(data[len(magic)+headerSize:][:first.size])
	f.Fuzz(func(t *testing.T, input []byte) {
		fileWith := func(body *encoder) []byte {
			file := bytes.NewBufferString(magic)
			must(t, writeFrame(file, salt{1}, body))
			return file.Bytes()
		}
		read := func(file []byte) (*state, error) {
			loaded, _, err := readState(bytes.NewReader(file), int64(len(file)), time.Now())
			return loaded, err
		}
		for _, file := range [][]byte{input, fileWith(&encoder{buf: input})} {
			loaded, err := read(file)
			if errors.Is(err, errDamaged) {
				continue
			}
			must(t, err)
			var snapshot encoder
			loaded.snapshot(func(c change) { snapshot.add(&c) })
			again, err := read(fileWith(&snapshot))
			must(t, err)
			if got, want := describe(again.export()), describe(loaded.export()); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	})
}
