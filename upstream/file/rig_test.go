package file

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// testPiece is the size of the tests' pieces.
const testPiece = 1000

// A rig is a driver, its directory, and one queue with the least that a forwarder does.
type rig struct {
	forwardtest.NoteStore

	t    *testing.T
	dir  string
	fs   segment.FS
	disk *memfs.Disk // nil for a real directory
	d    *Driver

	queue   []message.Message
	next    int
	letters []string // their reasons
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, dir: t.TempDir(), fs: segment.OS()}
	r.restart()
	return r
}

func newSimulatedRig(t *testing.T) *rig {
	r := &rig{t: t, dir: "/pictures", disk: memfs.New()}
	r.mount(nil)
	fixture.Must(t, r.fs.MkdirAll(r.dir), r.fs.SyncDir("/"))
	r.restart()
	return r
}

// mount mounts the simulated disk again. hook may be nil.
func (r *rig) mount(hook func(memfs.Op) error) {
	if hook == nil {
		hook = func(memfs.Op) error { return nil }
	}
	r.fs = r.disk.Mount(hook)
}

// restart replaces the driver with one that has only the saved notes.
func (r *rig) restart() {
	o := Options{Dir: r.dir}
	if r.disk != nil {
		o.FS = func(string) (segment.FS, error) { return r.fs, nil }
	}
	r.d = New(o)
	ledger := forward.NewLedger(forward.LedgerOptions{Edge: "core", Epoch: "epoch", Keeper: r, Notes: r.Open("core").Notes()})
	ledger.OnLoss(func(forward.Source) {})
	r.d.UseLedger(ledger)
}

// Fingerprint implements forward.Keeper.
func (r *rig) Fingerprint(_ forward.Source, offset int64) (int64, error) {
	return cargo.Fingerprint(&r.queue[offset]), nil
}

func (r *rig) add(ms ...message.Message) {
	for _, m := range ms {
		m.QueueOffset = int64(len(r.queue))
		r.queue = append(r.queue, m)
	}
}

// forward sends the rest of the queue in small batches, until the first transient error.
func (r *rig) forward() error {
	for r.next < len(r.queue) {
		n, err := forwardtest.Send(r.t.Context(), r.d, forwardtest.Orders(0, r.queue[r.next:min(r.next+3, len(r.queue))]))
		r.next += n
		if rejected := forward.Rejection(err); rejected != nil {
			r.letters = append(r.letters, rejected.Reason)
			r.next++
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (r *rig) deliver(ms ...message.Message) {
	r.t.Helper()
	r.add(ms...)
	fixture.Must(r.t, r.forward())
}

// files returns the contents of the visible files by ORIGIN/NAME.
func (r *rig) files() map[string]string {
	r.t.Helper()
	found := map[string]string{}
	origins, err := r.fs.ReadDir(r.dir)
	fixture.Must(r.t, err)
	for _, origin := range origins {
		if origin.Name() == hiddenDir {
			continue
		}
		entries, err := r.fs.ReadDir(filepath.Join(r.dir, origin.Name()))
		fixture.Must(r.t, err)
		for _, entry := range entries {
			name := filepath.Join(origin.Name(), entry.Name())
			content, err := r.fs.ReadFile(filepath.Join(r.dir, name))
			fixture.Must(r.t, err)
			found[name] = string(content)
		}
	}
	return found
}

func (r *rig) wantFiles(want map[string]string) {
	r.t.Helper()
	got := r.files()
	if !maps.Equal(got, want) {
		r.t.Fatalf("got the files %q, want %q with their contents", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}

func (r *rig) state(names ...string) string {
	return (&directory{Driver: r.d, id: r.d.knownIdentity()}).state(names...)
}

// staged returns the number of staged files.
func (r *rig) staged() int {
	r.t.Helper()
	entries, err := r.fs.ReadDir(r.state(stagedDir))
	fixture.Must(r.t, err)
	return len(entries)
}

func content(seed byte, size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data) // it never fails
	return string(data)
}

func hexDigest(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

func fromEdge(edge, body string, properties []byte) message.Message {
	return message.Message{Topic: "orders", Body: []byte(body), Properties: message.AppendProperty(properties, forward.PropertyEdge, edge)}
}

func plain(edge, id, body string) message.Message {
	return fromEdge(edge, body, message.AppendProperty(nil, message.PropertyUniqueKey, id))
}

// pieces returns the messages of an upload.
func pieces(edge, id, name, content string) (ms []message.Message) {
	p := filepiece.Piece{Upload: id, Name: name}
	for data := range slices.Chunk([]byte(content), testPiece) {
		ms = append(ms, fromEdge(edge, string(data), p.Append(nil)))
		p.Offset += int64(len(data))
	}
	p.SHA256 = hexDigest(content)
	return append(ms, fromEdge(edge, "end", p.Append(nil)))
}

func aborted(edge, id, name string, offset int64) message.Message {
	p := filepiece.Piece{Upload: id, Name: name, Offset: offset, Error: "the client has left"}
	return fromEdge(edge, "end", p.Append(nil))
}
