package landing

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A snapshot is the cursors with all marks before the offset Log. Those of inputs may have later ones too.
type snapshot struct {
	Secret  []byte `json:"secret"`
	Log     int64  `json:"log"`
	Cursors []byte `json:"cursors"` // id 16, next 8, fingerprint 8, used 8; big-endian

	Keys      savedWindow `json:"keys,omitzero"`
	Producers savedWindow `json:"producers,omitzero"`
}

const (
	cursorBytes = 40
	noSnapshot  = -1

	// What a start reads of the log is bounded by these two.
	saveInterval = 10 * time.Second
	maxReplay    = 512 << 20
	// minReplay is not worth a snapshot.
	minReplay = 16 << 20
	// replayPerSize keeps large snapshots from adding more than a sixth to what the disk writes.
	replayPerSize = 8
)

// Open reads the snapshot and the log behind it. On a broker where nothing ever landed there is
// no file, and nothing is read or written.
func Open(o Options) (*Table, error) {
	o.MaxCursors = cmp.Or(o.MaxCursors, 1<<18)
	o.Window = cmp.Or(o.Window, DefaultWindow)
	t := &Table{o: o, cursors: map[ID]cursor{}, file: state.NewFile(o.FS, o.Path, o.Logger)}
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.write, Interval: saveInterval, Due: t.tick,
		Logger: o.Logger, Subject: "the deduplication cursors", Effect: "retrying",
	})
	t.keys.limit, t.producers.limit, t.holders = o.Window, o.Window, map[ID]holder{}
	_, _, limit := o.Spool.Extent()
	t.replayBytes = min(cmp.Or(limit/4, maxReplay), maxReplay)
	t.saved.Store(noSnapshot)
	t.landed.Store(noSnapshot)
	_, _ = rand.Read(t.secret[:])             // never fails
	t.boot = int64(t.secret.seal(Mark{}, -2)) // before parse replaces the random secret
	found, err := t.file.Load(t.parse)
	if found && err == nil {
		err = t.replay()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open the table of repeated sends: %w", err)
	}
	t.keys.short, t.producers.short = false, false // a replay takes no time
	o.Spool.HoldBy(t.hold)
	return t, nil
}

func (t *Table) parse(data []byte) error {
	var s snapshot
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	if len(s.Secret) != len(t.secret) || len(s.Cursors)%cursorBytes != 0 || s.Log < 0 || !s.Keys.valid() || !s.Producers.valid() {
		return errors.New("not a table of repeated sends")
	}
	t.secret = secret(s.Secret)
	t.saved.Store(s.Log)
	t.keys.load(&s.Keys)
	t.producers.load(&s.Producers)
	for c := range slices.Chunk(s.Cursors, cursorBytes) {
		t.cursors[ID(c)] = cursor{next: entryWord(c, 0), fingerprint: entryWord(c, 1), used: entryWord(c, 2)}
	}
	return nil
}

func (t *Table) replay() error {
	err := t.o.Spool.EachRecord(t.saved.Load(), t.follower())
	if !errors.Is(err, spool.ErrNoBoundary) {
		return err
	}
	t.o.Logger.Warn("the table of repeated sends does not match the log; rebuilding it", "file", t.o.Path, "err", err)
	clear(t.cursors)
	t.keys.load(&savedWindow{})
	t.producers.load(&savedWindow{})
	t.saved.Store(noSnapshot)
	t.saver.Soon()
	return t.o.Spool.EachRecord(0, t.follower())
}

// follower returns a function that moves the cursors by the marks of each record.
func (t *Table) follower() func(*message.View) bool {
	reader := markReader{secret: &t.secret}
	return func(v *message.View) bool {
		for _, m := range reader.read(v) {
			if m.Kind != 0 {
				t.moveLocked(m, v.PhysicalOffset(), reader.end)
			}
		}
		return t.follow(v)
	}
}

// follow moves a cursor by a record that is sealed as its next, or as the first after it had
// been forgotten.
func (t *Table) follow(v *message.View) bool {
	m, seal, ok := markOf(v.Properties())
	if !ok {
		return true
	}
	if next := t.cursors[m.Cursor].next; m.Sequence >= next && (seal == t.secret.seal(m, next) || seal == t.secret.seal(m, 0)) {
		end := v.PhysicalOffset() + int64(v.Size())
		t.putLocked(m.Cursor, cursor{next: m.Sequence + 1, fingerprint: m.Fingerprint, used: end})
		t.landed.Store(end)
	}
	return true
}

// Run writes snapshots until ctx ends, and a last one then. One is due when the log has grown enough, or
// when retention is about to delete newer marks. One that fails costs the next start
// time, and is no error.
func (t *Table) Run(ctx context.Context) error {
	t.saver.Loop(ctx)
	if t.behind() > 0 {
		_ = t.saver.Save() // which logs a failure
	}
	return nil
}

// tick ages the windows, and reports whether the log has grown enough for a snapshot.
func (t *Table) tick() bool {
	t.passTime(saveInterval)
	return t.behind() > max(minReplay, replayPerSize*t.size.Load())
}

// behind is how many bytes of the log a start would read.
func (t *Table) behind() int64 {
	if saved := t.saved.Load(); saved != noSnapshot {
		return t.logEnd() - saved
	}
	return 0
}

// write saves a snapshot, after the log that it speaks of: no file may know of a message that a
// power cut can take back.
func (t *Table) write() error {
	if t.saved.Load() == t.logEnd() {
		return nil
	}
	s := t.snapshot()
	s.Keys.Old, s.Producers.Old = encodeRequests(s.Keys.old), encodeRequests(s.Producers.old)
	t.size.Store(int64(len(s.Cursors) + len(s.Keys.Young) + len(s.Keys.Old) + len(s.Producers.Young) + len(s.Producers.Old)))
	err := commit.Barrier(context.Background(), t.o.Spool)
	if err == nil {
		err = t.saveFile(s)
	}
	if err != nil {
		return fmt.Errorf("cannot save the table of repeated sends: %w", err)
	}
	t.saved.Store(s.Log)
	t.saver.Include() // Claim needs any snapshot, and the others ask again if this one is too old
	return nil
}

func (t *Table) saveFile(s snapshot) error {
	save := func() error { return t.file.Save(state.JSON(s)) }
	if t.awaited.Swap(false) {
		return t.o.Spool.UseBallast(save)
	}
	return save()
}

func (t *Table) snapshot() snapshot {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]byte, 0, len(t.cursors)*cursorBytes)
	for id, c := range t.cursors {
		all = appendEntry(all, id, c.next, c.fingerprint, c.used)
	}
	return snapshot{Secret: t.secret[:], Log: t.settledToLocked(), Cursors: all, Keys: t.keys.saved(), Producers: t.producers.saved()}
}

// appendEntry appends the saved form of a cursor or a request: its id, then big-endian words.
func appendEntry(dst []byte, id ID, words ...int64) []byte {
	dst = append(dst, id[:]...)
	for _, word := range words {
		dst = binary.BigEndian.AppendUint64(dst, uint64(word))
	}
	return dst
}

// entryWord returns the word at index i of what appendEntry has written.
func entryWord(entry []byte, i int) int64 {
	return int64(binary.BigEndian.Uint64(entry[len(ID{})+8*i:]))
}

var errUnsaved = errors.New("the deduplication state must be saved first")

// hold keeps marks that are in no snapshot. A store without replicas lets them go if none can be written: a full disk
// gets its space back only by deleting, and the cursors stay in memory. A master with a full disk is about to be
// replaced by a slave, which would have neither the marks nor the cursors.
func (t *Table) hold(before int64) error {
	if saved := t.saved.Load(); saved >= before || saved >= t.landed.Load() {
		return nil
	}
	t.awaited.Store(t.o.Replicated)
	t.saver.Soon()
	if !t.o.Replicated && t.saver.Err() != nil {
		return nil
	}
	return errUnsaved
}
