package replica

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/segment"
)

// The progress file has two slots, in sectors of their own, and the higher valid one counts. A slot is big endian:
//
//	term 8 | epoch 8 | changes 8 | committed 8 | CRC-32 4
const (
	progressFileName = "replica.progress"
	progressSlotSize = 512
	progressFields   = 4 * 8

	// A change is written after progressWriteDelay, which a crash of the process does not undo, and is synced
	// within progressSyncInterval.
	progressWriteDelay   = 20 * time.Millisecond
	progressSyncInterval = time.Second
)

// A progressFile keeps how far this copy has got. After a crash it tells the replica which records are committed, and
// the controllers whether the store is older than it was. Only a joining slave waits for it, so it may be too low, but never too high.
//
// Writes go to the slot that was not synced last. A power cut therefore leaves at least the last synced progress.
type progressFile struct {
	changed wake.Signal
	synced  atomic.Pointer[election.Progress]

	mu      sync.Mutex
	current election.Progress

	writing  longlock.Mutex
	file     segment.File
	slot     int64 // the one to write
	written  election.Progress
	syncTime time.Time
}

func encodeProgress(p election.Progress) (slot []byte) {
	for _, field := range []int64{p.Term, p.Epoch, p.Changes, p.Committed} {
		slot = binary.BigEndian.AppendUint64(slot, uint64(field))
	}
	return binary.BigEndian.AppendUint32(slot, crc32.ChecksumIEEE(slot))
}

// decodeProgress returns no progress for an invalid slot.
func decodeProgress(slot []byte) election.Progress {
	if len(slot) < progressFields+4 || crc32.ChecksumIEEE(slot[:progressFields]) != binary.BigEndian.Uint32(slot[progressFields:]) {
		return election.Progress{}
	}
	field := func(i int) int64 { return max(0, int64(binary.BigEndian.Uint64(slot[8*i:]))) }
	return election.Progress{Term: field(0), Epoch: field(1), Changes: field(2), Committed: field(3)}
}

// openProgress opens or creates the file, and makes what it has found durable.
func openProgress(fsys segment.FS, dir string) (*progressFile, error) {
	path := filepath.Join(dir, progressFileName)
	file, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = fsys.Create(path)
	}
	if err != nil {
		return nil, err
	}
	f := &progressFile{changed: wake.NewSignal(), file: file}
	content := make([]byte, 2*progressSlotSize)
	_, _ = file.ReadAt(content, 0) // what cannot be read is no progress
	for slot := range int64(2) {
		if p := decodeProgress(content[slot*progressSlotSize:]); p.Compare(f.current) > 0 {
			f.current, f.slot = p, 1-slot
		}
	}
	if err := errors.Join(f.replace(f.current), fsys.SyncDir(dir)); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return f, nil
}

func (f *progressFile) get() election.Progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current
}

// advance raises the progress. A term of 0 raises only the committed offset. It does not wait for the disk.
func (f *progressFile) advance(p election.Progress) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.current
	if p.Compare(next) > 0 {
		next = p
	}
	next.Committed = max(p.Committed, f.current.Committed)
	if next != f.current {
		f.current = next
		f.changed.Notify()
	}
}

// replace durably sets the progress, also to a lower one. A power cut leaves the old or the new one.
func (f *progressFile) replace(p election.Progress) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.mu.Lock()
	f.current = p
	f.mu.Unlock()
	for range 2 {
		if err := f.write(p, true); err != nil {
			return fmt.Errorf("cannot save %s: %w", progressFileName, err)
		}
	}
	return nil
}

// save writes the current progress. It syncs it if that is due or sync is set.
func (f *progressFile) save(sync bool) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	p, synced := f.get(), *f.synced.Load()
	sync = sync || p.Term != synced.Term || time.Since(f.syncTime) >= progressSyncInterval
	if p == synced || p == f.written && !sync {
		return nil
	}
	return f.write(p, sync)
}

func (f *progressFile) write(p election.Progress, sync bool) error {
	if _, err := f.file.WriteAt(encodeProgress(p), f.slot*progressSlotSize); err != nil {
		return err
	}
	f.written = p
	if !sync {
		return nil
	}
	f.syncTime = time.Now()
	if err := f.file.Sync(); err != nil {
		return err
	}
	f.slot = 1 - f.slot
	f.synced.Store(&p)
	return nil
}

// saveProgress keeps the progress file up to date until ctx ends. A failure only leaves the progress too low.
func (r *Replica) saveProgress(ctx context.Context) {
	f := r.progress
	defer func() { _ = f.save(true) }()
	for f.changed.Wait(ctx) {
		for pause := progressWriteDelay; f.get() != *f.synced.Load() && wake.Sleep(ctx, pause); {
			term := f.synced.Load().Term
			if err := f.save(false); err != nil {
				pause = progressSyncInterval
			} else if f.synced.Load().Term != term {
				r.reportChange()
			}
		}
	}
}

// noteProgress records what a store has after a number of changes of the state files in the log's last epoch.
// With 0 changes it does not have that epoch's files yet.
func (r *Replica) noteProgress(s *store, changes uint64) {
	p := election.Progress{Committed: s.spool.Committed()}
	if saved := r.meta.get(); changes > 0 {
		p.Term, p.Epoch, p.Changes = saved.Term, saved.lastEpoch(), int64(changes)
		r.caughtUp.Store(true)
	}
	r.progress.advance(p)
}

// checkLogEnd makes this replica a new copy if its log ends before records that it knew to be committed.
func (r *Replica) checkLogEnd() error {
	p, end := r.progress.get(), r.store.Load().spool.End()
	if end >= p.Committed {
		return nil
	}
	if r.elections != nil {
		r.log.Error("the log has lost its end; this replica is not elected until it has joined a master", "end", end, "committed", p.Committed)
		if err := r.meta.update(func(m *meta) { m.Store = rand.Text() }); err != nil {
			return fmt.Errorf("cannot record a loss: %w", err)
		}
	}
	p.Committed = end
	return r.progress.replace(p)
}
