package state

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"

	"github.com/sluicemq/sluice/spool/segment"
)

// A Journaled is a File F whose changes replace it while it is small, and otherwise go to F.journal:
//
//	5d1f00c7 {"topicConfigTable":{"a":{…},"b":null}}    a change
//	9e107d9d whole 00ab34ef                             F has all of the above
//
// A whole line has the CRC-32C of F, so a journal is never applied to a file that another program has written.
// The previous journal stays as F.journal.bak and leads from F.bak to F.
//
// The journal is folded into F when it reaches half of F's size, and at a clean stop. A power cut after each step leaves:
//
//	whole line synced            F and the journal
//	F replaced                   F alone, or F.bak and all lines before the whole line
//	F.journal renamed to .bak    F alone: nothing follows the line that names it
//	new F.journal synced         F alone, or F.bak and both journals
//
// So there are always two ways to the newest state.
//
// A Spec.Hot file uses the journal at any size. While it is small, the first save of a process still replaces it,
// and so includes the owner's corrections to the loaded state.
//
// A Spec.Grows file is small only up to smallGrowing, because replacing it for each new row has a quadratic cost.
//
// It is not safe for concurrent use.
type Journaled struct {
	// Small is the size of the largest snapshot that every change replaces.
	Small int

	file    *File
	journal *Journal // nil unless one continues the snapshot
	exists  bool     // journals may be on disk

	digest       // of the snapshot
	behind bool  // the journal has changes that the snapshot lacks
	foldAt int64 // size of the journal at which it is folded

	replaced int // snapshots that replace has written
	hotAfter int // a small hot file uses the journal once replaced exceeds this
}

// smallGrowing limits Small for a Spec.Grows file. It is the size of some 40 groups or 100 topics.
const smallGrowing = 16 << 10

// fullDiskSaves is the number of saves for which a small hot file does without a journal that has found no space.
const fullDiskSaves = 300

// maxReserved bounds the zeros of a hot journal. It is the share of an edge with some 5,000 queues.
const maxReserved = 1 << 20

// A digest is the size and the CRC-32C of what was written to it.
type digest struct {
	size int
	sum  uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (d *digest) Write(p []byte) (int, error) {
	d.size, d.sum = d.size+len(p), crc32.Update(d.sum, castagnoli, p)
	return len(p), nil
}

func (d *digest) wholeLine() []byte { return fmt.Appendf(nil, "whole %08x", d.sum) }

var errNotNow = errors.New("the state cannot be written now")

// NewJournaled returns the file at path. It reads nothing yet.
func NewJournaled(fsys segment.FS, path string, log *slog.Logger) *Journaled {
	return &Journaled{Small: 256 << 10, file: NewFile(fsys, path, log)}
}

// File returns the snapshot, for the outcome of a load.
func (j *Journaled) File() *File { return j.file }

func (j *Journaled) journalPath() string { return j.file.Path() + ".journal" }

func (j *Journaled) newJournal() *Journal {
	return &Journal{fs: j.file.fs, path: j.journalPath(), hot: j.file.tracker.spec.Hot}
}

// Open calls load, which is File.Load or File.Read, with parse, and then apply with each change since the snapshot.
func (j *Journaled) Open(load func(*File, func([]byte) error) (bool, error), parse, apply func([]byte) error) (found bool, err error) {
	j.file.Replay = func(found bool) (int, error, error) {
		if !found {
			return 0, nil, nil
		}
		return j.replay(apply)
	}
	found, err = load(j.file, func(data []byte) error {
		j.digest = digest{len(data), segment.Checksum(data)}
		return parse(data)
	})
	if !found {
		*j = Journaled{Small: j.Small, file: j.file}
	}
	return found, err
}

func (j *Journaled) replay(apply func([]byte) error) (count int, damage, err error) {
	j.dropJournal()
	current := j.newJournal()
	older, olderExists, olderErr := NewJournal(j.file.fs, j.journalPath()+".bak").Read()
	newer, newerExists, newerErr := current.Read()
	if err := errors.Join(olderErr, newerErr); err != nil {
		return 0, nil, err
	}
	j.exists = olderExists || newerExists
	whole := j.wholeLine()
	if len(older) > 0 && bytes.Equal(older[len(older)-1], whole) && len(newer) > 0 && newer[0] != nil && !bytes.Equal(newer[0], whole) {
		newer = nil // a restored journal of an earlier snapshot
	}
	changes, lost, continues := changesAfter(append(older, newer...), whole)
	if continues && len(newer) > 0 {
		j.journal = current
	}
	for _, change := range changes {
		if err := apply(change); err != nil {
			return 0, nil, fmt.Errorf("cannot apply a line of %s: %w", j.journalPath(), err)
		}
	}
	// A power cut can leave the journal of the previous snapshot beside a newer one of ours, which has its changes.
	if lost > 0 && (continues || j.file.sealed == 0) {
		damage = fmt.Errorf("lines of its journal are damaged or belong to another version (%d)", lost)
	}
	j.behind, j.foldAt = len(changes) > 0 || damage != nil, j.share()
	return len(changes), damage, nil
}

// changesAfter returns the changes after the last line that names the snapshot, and the number of damaged lines
// among them. If no line names it, lost counts all lines since the last whole line.
func changesAfter(lines [][]byte, whole []byte) (changes [][]byte, lost int, continues bool) {
	for _, line := range lines {
		switch {
		case line == nil:
			lost++
		case line[0] == '{':
			changes = append(changes, line)
		case bytes.Equal(line, whole):
			changes, lost, continues = nil, 0, true
		case !continues:
			changes, lost = nil, 0
		}
	}
	if !continues {
		return nil, lost + len(changes), false
	}
	return changes, lost, true
}

// TakesWhole reports whether the next Save writes the whole state instead of the change.
func (j *Journaled) TakesWhole() bool {
	small := j.Small
	if j.file.tracker.spec.Grows {
		small = min(small, smallGrowing)
	}
	hot := j.file.tracker.spec.Hot && j.replaced > j.hotAfter
	return j.size-Overhead <= small && !hot || j.behind && j.journal == nil
}

// Save makes a change durable. whole returns the state that includes it, or nil if that must not be written now.
// After an error a start finds the old or the new state.
func (j *Journaled) Save(change Text, whole func() Text) error {
	if j.TakesWhole() {
		return j.replace(whole())
	}
	err := j.append(change, whole)
	if segment.NoSpace(err) {
		j.hotAfter = j.replaced + fullDiskSaves
	}
	if !needsSnapshot(err) {
		return err
	}
	return j.replace(whole())
}

// needsSnapshot reports whether a journal has been deleted or cannot grow. A snapshot overwrites an old one.
func needsSnapshot(err error) bool { return segment.NoSpace(err) || errors.Is(err, fs.ErrNotExist) }

func (j *Journaled) append(change Text, whole func() Text) error {
	var line bytes.Buffer
	if err := change(&line); err != nil {
		return fmt.Errorf("cannot encode a change of %s: %w", j.file.Path(), err)
	}
	if j.journal == nil {
		if err := j.rotate(0); err != nil {
			return err
		}
		j.foldAt = 0 // at once, so that this journal leads on from the backup
	}
	if err := j.file.Append(j.journal, line.Bytes()); err != nil {
		return err
	}
	j.behind = true
	if j.journal.Size() >= j.foldAt {
		if err := j.fold(whole(), j.file.generation); err != nil { // the change is durable all the same
			j.file.tracker.log.Warn("cannot write a snapshot; its journal grows", "path", j.file.Path(), "err", err)
		}
	}
	return nil
}

// Settle writes a snapshot if the journal has changes, so that another program needs only that.
func (j *Journaled) Settle(whole func() Text) error {
	switch {
	case !j.behind:
		return nil
	case j.journal == nil:
		return j.replace(whole())
	}
	if err := j.fold(whole(), j.file.generation); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return j.replace(whole())
}

// Rewrite saves a change that is too large for a line. The backup and the journals lack it until the next snapshot.
func (j *Journaled) Rewrite(state Text) error {
	if !j.TakesWhole() && j.journal != nil {
		if err := j.fold(state, j.file.generation+1); !needsSnapshot(err) {
			return err
		}
	}
	return j.replace(state)
}

// replace writes a snapshot, and then removes the journals, the older first: a remaining one leads to no other state.
func (j *Journaled) replace(state Text) error {
	if err := j.snapshot(state, j.file.nextGeneration(), nil); err != nil {
		return err
	}
	j.replaced++
	if !j.exists {
		return nil
	}
	j.dropJournal()
	for _, suffix := range []string{".bak", ""} {
		if err := IgnoreMissing(j.file.fs.Remove(j.journalPath() + suffix)); err != nil {
			return err
		}
	}
	j.exists = false
	return nil
}

// fold writes a snapshot and begins a new journal. After a failure the old journal goes on, whichever snapshot is on disk.
func (j *Journaled) fold(state Text, generation int64) error {
	if state != nil {
		j.foldAt = j.journal.Size() + j.share()
	}
	if err := j.snapshot(state, generation, j.journal); err != nil {
		return err
	}
	return j.rotate(min(j.share(), maxReserved))
}

// snapshot replaces the file, after it has named the new content in a journal, unless that is nil.
func (j *Journaled) snapshot(state Text, generation int64, journal *Journal) error {
	if state == nil {
		return fmt.Errorf("cannot write %s: %w", j.file.Path(), errNotNow)
	}
	var d digest
	next, err := j.file.version(state, generation)
	if err == nil {
		err = next.Content(&d)
	}
	if err == nil && journal != nil {
		err = journal.Append(d.wholeLine())
	}
	if err == nil {
		err = j.file.Commit(next)
	}
	if err == nil {
		j.digest, j.behind = d, false
		j.foldAt = j.share()
	}
	return err
}

// rotate begins a journal for the snapshot, which has all changes. After a failure the previous one goes on,
// unless it is hot. A hot journal begins with that many reserved bytes.
func (j *Journaled) rotate(reserved int64) error {
	if err := IgnoreMissing(j.file.fs.Rename(j.journalPath(), j.journalPath()+".bak")); err != nil {
		return fmt.Errorf("cannot begin %s: %w", j.journalPath(), err)
	}
	j.exists = true
	next := j.newJournal()
	if next.hot {
		j.dropJournal() // it is not open, and has lost its name
		next.reserve(reserved)
	}
	if err := next.Append(j.wholeLine()); err != nil {
		next.Close()
		_ = j.file.fs.Remove(j.journalPath()) // or the next rotation would make it the backup
		return err
	}
	j.dropJournal()
	j.journal = next
	return nil
}

func (j *Journaled) dropJournal() {
	if j.journal != nil {
		j.journal.Close()
		j.journal = nil
	}
}

// share is how far a journal may grow: by half of the snapshot, so that a change is written three times on average.
func (j *Journaled) share() int64 { return int64(max(j.size/2, j.Small)) }
