package consumequeue

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/pack"
)

// PackAbove is the number of queues beyond which a running store changes to the packed layout. With a
// directory for each queue, a checkpoint would take minutes. Tests lower it.
var PackAbove = 10_000

// packedLayout keeps the entries in package pack. That saves all queues' bounds with each checkpoint,
// so a start need not examine any queue.
type packedLayout struct {
	store    *Store
	pack     *pack.Store
	foreign  bool        // RocketMQ's broker had the store last
	replaced *fileLayout // removed after the next checkpoint
}

// packIfLargeLocked changes to the packed layout once more than PackAbove queues have entries, written or pending.
func (s *Store) packIfLargeLocked() {
	files, ok := s.files().(*fileLayout)
	if !ok || files.packTried {
		return
	}
	queues := s.totals.nonEmpty
	for _, q := range s.dispatcher.touched {
		if q.StoredMin() > q.DispatchedMax() { // its pending entries pad a file
			return
		}
		if q.DispatchedMax() == 0 {
			queues++
		}
	}
	if queues > PackAbove {
		s.packLocked(files, "too many queues")
	}
}

// PackIfWasteful changes to the packed layout once the entries of deleted messages take an eighth of the
// disk. In RocketMQ's layout each queue keeps up to a file of them. It reports whether a checkpoint should follow.
func (s *Store) PackIfWasteful() bool {
	files, ok := s.files().(*fileLayout)
	if !ok {
		return false
	}
	var waste int64
	for _, q := range s.All() {
		waste += q.StoredMin() % files.perFile * EntrySize
	}
	if _, total, err := s.dir.Space(); err != nil || total == 0 || waste < max(total/8, 1<<20) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if files.packTried || len(s.dispatcher.touched) > 0 {
		return false
	}
	s.packLocked(files, "entries of deleted messages fill the disk")
	return true
}

// Shrink is pack.Store.Shrink, for a store that is stopping.
func (s *Store) Shrink() (moved bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	layout, packed := s.files().(*packedLayout)
	tolerable, known := s.dir.TolerableHoles()
	if !packed || !known {
		return false, nil
	}
	return layout.pack.Shrink(tolerable)
}

// packLocked changes to the packed layout. If that fails, the store keeps its files until the next Open.
// The steps, and what a power cut after each leaves:
//
//	entries copied     the files
//	checkpoint saved   both; the checkpoint says that the packed entries count
//	files removed      the packed entries
func (s *Store) packLocked(files *fileLayout, reason string) {
	files.packTried = true
	packed, err := s.packAll(files)
	if err != nil {
		err = errors.Join(err, s.dir.FS.RemoveAll(s.dir.Path(PackedDir))) // a full disk needs the space
		s.logger.Error("cannot pack the queues; keeping RocketMQ's layout", "queues", s.totals.nonEmpty, "err", err)
		return
	}
	s.setLayout(&packedLayout{store: s, pack: packed, replaced: files})
	s.logger.Info("the queues leave RocketMQ's layout and are packed from now on", "reason", reason, "queues", s.totals.nonEmpty)
}

func (s *Store) packAll(files *fileLayout) (*pack.Store, error) {
	store, err := pack.Open(s.dir.FS, s.dir.Path(PackedDir), 0)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, 64<<10/EntrySize*EntrySize)
	for _, q := range s.All() {
		at, end := q.StoredMin(), q.DispatchedMax()
		if end == 0 {
			continue
		}
		packed := store.New(q.Topic(), q.id)
		store.Restart(packed, at)
		for at < end {
			n, err := files.read(q, at, buf[:min(int64(len(buf)), (end-at)*EntrySize)])
			if err == nil {
				err = store.Write(packed, at, buf[:n*EntrySize])
			}
			if err != nil {
				_ = store.Close() // its content is discarded
				return nil, fmt.Errorf("%s queue %d: %w", q.Topic(), q.id, err)
			}
			at += int64(n)
		}
		q.packed = packed
	}
	return store, nil
}

func (p *packedLayout) load(saved *checkpoint.Slot, limit int64) error {
	if p.foreign { // it may have restarted queues whose messages were all gone
		return fmt.Errorf("%w: RocketMQ's broker had the store meanwhile", errIncomplete)
	}
	err := p.loadBounds(saved, limit)
	if errors.Is(err, pack.ErrDamaged) || commitlog.IsDeviceError(err) {
		err = errors.Join(fmt.Errorf("%w: %w", errIncomplete, err), p.close())
		p.pack = nil
		for _, q := range p.store.All() {
			q.packed = nil
			q.setBounds(0, 0)
		}
	}
	return err
}

func (p *packedLayout) loadBounds(saved *checkpoint.Slot, limit int64) (err error) {
	s := p.store
	var sequence int64
	if saved != nil {
		sequence = saved.Sequence
	}
	if p.pack, err = pack.Open(s.dir.FS, s.dir.Path(PackedDir), sequence); err != nil {
		return err
	}
	minsValid := saved != nil && saved.Base == s.log.Base() && saved.MinSum >= 0
	for _, packed := range p.pack.Queues() {
		q := s.Queue(packed.Topic, packed.ID)
		q.packed = packed
		q.setBounds(packed.Min(), packed.Max())
		switch stale, err := s.isStale(q, packed.Min(), packed.Max(), limit); {
		case err != nil:
			return err
		case stale:
			p.empty(q, 0)
		case !minsValid && packed.Min() < packed.Max():
			if err := s.loadMin(q, packed.Min()); err != nil {
				return err
			}
			p.pack.Advance(packed, q.StoredMin())
		}
	}
	s.recount()
	return nil
}

// empty leaves q without entries and with at as its next offset.
func (p *packedLayout) empty(q *Queue, at int64) {
	p.pack.Restart(p.packedQueue(q), at)
	q.setBounds(at, at)
}

func (p *packedLayout) packedQueue(q *Queue) *pack.Queue {
	if q.packed == nil {
		q.packed = p.pack.New(q.Topic(), q.id)
	}
	return q.packed
}

func (p *packedLayout) reset(base int64) error {
	s := p.store
	defer s.recount()
	if p.pack == nil {
		return p.recreate()
	}
	for _, packed := range p.pack.Queues() {
		q := s.Queue(packed.Topic, packed.ID)
		at, err := s.searchLogOffset(q, packed.Min(), packed.Max(), base)
		if err != nil {
			return err
		}
		p.empty(q, at)
	}
	return nil
}

// recreate replaces damaged files by empty ones. A queue whose messages have all left the log gets its
// next offset from what is still readable of the old files.
func (p *packedLayout) recreate() (err error) {
	s := p.store
	ends := pack.Ends(s.dir.FS.ReadFile, s.dir.Path(PackedDir))
	if err := s.quarantinePacked(); err != nil {
		return err
	}
	if p.pack, err = pack.Open(s.dir.FS, s.dir.Path(PackedDir), 0); err != nil {
		return err
	}
	for _, old := range ends {
		if s.log.Base() > 0 && commitlog.ValidTopic(old.Topic) && old.Max() > 0 {
			p.empty(s.Queue(old.Topic, old.ID), old.Max())
		}
	}
	return nil
}

func (p *packedLayout) read(q *Queue, at int64, buf []byte) (int, error) {
	if q.packed == nil {
		return 0, fs.ErrNotExist
	}
	n, err := p.pack.Read(q.packed, at, buf)
	if errors.Is(err, pack.ErrGone) {
		err = fs.ErrNotExist
	}
	return n, err
}

func (p *packedLayout) afterMissing(q *Queue, at int64) int64 { return max(at+1, q.Min()) }

func (p *packedLayout) write(q *Queue, at int64, entries []byte) error {
	return p.pack.Write(p.packedQueue(q), at, entries)
}

// manyQueues is the number of queues from which their blocks are likely to be neighbors.
const manyQueues = 64

// writeTogether writes the pending entries of many packed queues with few system calls, and reports whether
// it has. If not, the caller writes each queue, and learns which ones fail.
func (s *Store) writeTogether(queues []*Queue) bool {
	p, ok := s.files().(*packedLayout)
	if !ok || len(queues) < manyQueues {
		return false
	}
	writes := make([]pack.Write, len(queues))
	for i, q := range queues {
		writes[i] = pack.Write{Queue: p.packedQueue(q), Offset: q.DispatchedMax(), Units: q.pending}
	}
	return p.pack.WriteAll(writes) == nil
}

func (p *packedLayout) restart(q *Queue, at int64) (first int64, err error) {
	p.empty(q, at)
	return at, nil
}

func (p *packedLayout) cut(q *Queue, _ int64) error {
	p.pack.Cut(q.packed, q.DispatchedMax())
	return nil
}

func (p *packedLayout) release(q *Queue, _ int64) error {
	p.pack.Advance(q.packed, q.StoredMin())
	return nil
}

func (p *packedLayout) remove(_ *topic, queues []*Queue) error {
	for _, q := range queues {
		if q.packed != nil {
			p.pack.Restart(q.packed, 0)
		}
	}
	return nil
}

func (p *packedLayout) snapshot(sequence int64) (layoutSnapshot, error) {
	snapshot, err := p.pack.Snapshot(sequence)
	return &packedSnapshot{p, snapshot}, err
}

func (p *packedLayout) fileEntries() int64 { return 0 }

func (p *packedLayout) close() error {
	var errs []error
	if p.pack != nil {
		errs = append(errs, p.pack.Close())
	}
	if p.replaced != nil {
		errs = append(errs, p.replaced.close())
	}
	return errors.Join(errs...)
}

type packedSnapshot struct {
	layout   *packedLayout
	snapshot *pack.Snapshot
}

func (n *packedSnapshot) save() error { return n.layout.pack.Save(n.snapshot) }

func (n *packedSnapshot) done(saved bool) {
	if saved {
		n.layout.pack.Saved(n.snapshot)
	} else {
		n.layout.pack.Unsaved(n.snapshot)
	}
}

// cleanUp removes the files that packing replaced, which takes seconds for thousands of directories.
func (n *packedSnapshot) cleanUp() error {
	p, dir := n.layout, n.layout.store.dir
	if p.replaced == nil {
		return nil
	}
	err := errors.Join(p.replaced.close(), dir.FS.RemoveAll(p.replaced.dir), dir.FS.SyncDir(dir.Root))
	if err == nil {
		p.replaced = nil
	}
	return err
}
