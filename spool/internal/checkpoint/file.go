package checkpoint

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"syscall"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/spool/segment"
)

// A File is the open checkpoint file.
type File struct {
	file    segment.File
	scratch [12]byte // for MarkFlushed

	mu              longlock.Mutex // held across each write and its sync, because only one sync reports a failed write
	saved           Slot           // the newest durable slot
	savedAt         int64          // its position
	sequence        int64          // of the last attempt to save
	truncationDirty bool
	extent          Extent
	extentDirty     bool // its last write has failed
}

// Open opens or creates the file and returns its content. A file that the device cannot read counts as empty.
func Open(fsys segment.FS, path string) (*File, State, error) {
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = fsys.Create(path)
	}
	if err != nil {
		return nil, State{}, err
	}
	if err := allocate(f); err != nil {
		return nil, State{}, errors.Join(err, f.Close())
	}
	data, err := fsys.ReadFile(path)
	if err != nil && !errors.Is(err, syscall.EIO) {
		return nil, State{}, errors.Join(err, f.Close())
	}
	st := Decode(data)
	c := &File{file: f, truncationDirty: st.truncationDirty, extent: st.Extent}
	if st.Slot != nil {
		c.saved, c.savedAt, c.sequence = *st.Slot, st.slotAt, st.Slot.Sequence
	}
	return c, st, nil
}

// allocate gives the file its size and, if possible, its blocks, so that a full disk still accepts writes to it.
func allocate(f segment.File) error {
	size, err := f.Size()
	if err != nil || size == Size {
		return err
	}
	if size < Size {
		_, err = f.WriteAt(make([]byte, Size-size), size)
	}
	if size > Size || segment.NoSpace(err) {
		err = f.Truncate(Size)
	}
	return err
}

// Close closes the file.
func (c *File) Close() error { return c.file.Close() }

// SyncAfterCrash makes the content that a crashed process left durable. It may be in the page cache
// only, and recovery is about to overwrite data that an older slot needs.
func (c *File) SyncAfterCrash() error {
	b := make([]byte, Size)
	if _, err := c.file.ReadAt(b, 0); err != nil {
		return nil // an unreadable file counts as empty
	}
	// After a failed sync, the page cache marks the page clean, so it must be written again.
	if _, err := c.file.WriteAt(b, 0); err != nil && !segment.NoSpace(err) {
		return err
	}
	return c.file.Sync()
}

// MarkFlushed writes the flushed offset without a sync. The offset is a hint, so a failure is left
// for the next Save to report. Calls must not overlap.
func (c *File) MarkFlushed(offset int64) {
	_, _ = c.file.WriteAt(encodeFields(c.scratch[:], offset), flushedAt)
}

// SyncFlushed writes the flushed offset durably. It also serves to test whether the disk accepts writes.
func (c *File) SyncFlushed(flushed int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writeLocked(encodeFields(nil, flushed), flushedAt)
}

func (c *File) writeLocked(b []byte, at int64) error {
	if _, err := c.file.WriteAt(b, at); err != nil {
		return err
	}
	return c.file.Sync()
}

// NextSequence returns the sequence for the next slot. A failed save does not reuse its sequence.
func (c *File) NextSequence() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sequence++
	return c.sequence
}

// Saved returns the newest durable slot, or the zero Slot.
func (c *File) Saved() Slot {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saved
}

// Extent returns the extent that Open found or SaveExtent was given last.
func (c *File) Extent() Extent {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.extent
}

// SaveExtent durably writes the extent, unless the file has it.
func (c *File) SaveExtent(e Extent) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e == c.extent && !c.extentDirty {
		return nil
	}
	err := c.writeLocked(e.encode(c.sequence), extentAt)
	c.extent, c.extentDirty = e, err != nil
	return err
}

// An IndexState is the key index's part of a checkpoint.
type IndexState struct {
	Mark     IndexMark
	Sealed   int64 // store time of the newest record in full index files, ms
	Unsealed int64 // store time of the oldest record in the growing file; 0 if there is none
}

// Save durably writes RocketMQ's fields, a slot, the index mark and the extent.
func (c *File) Save(s Slot, flushed int64, index IndexState) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	// After a crash, RocketMQ's broker discards the growing index file and recovers from this time.
	last := s.LastStoreTime
	if index.Unsealed > 0 {
		last = min(last, index.Unsealed)
	}
	var head []byte
	for _, v := range []int64{last, last, index.Sealed, flushed, flushed} {
		head = binary.BigEndian.AppendUint64(head, uint64(v))
	}
	at := int64(SlotA)
	if c.savedAt == SlotA {
		at = SlotB
	}
	_, headErr := c.file.WriteAt(head, 0)
	_, slotErr := c.file.WriteAt(s.Encode(), at)
	_, indexErr := c.file.WriteAt(encodeFields(nil, index.Mark.Indexed, index.Mark.Entries), indexMarkAt)
	_, extentErr := c.file.WriteAt(c.extent.encode(s.Sequence), extentAt)
	if err := errors.Join(headErr, slotErr, indexErr, extentErr); err != nil {
		return err
	}
	if err := c.file.Sync(); err != nil {
		return err
	}
	c.saved, c.savedAt = s, at
	return nil
}

// BeginTruncation durably records the intent to cut the log range [offset, end). A slot must have been saved.
func (c *File) BeginTruncation(offset, end int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.truncationDirty = true
	return c.writeLocked(encodeFields(nil, c.saved.Sequence, offset, end), truncationAt)
}

// ClearTruncation durably erases a completed intent. Otherwise damage to the newer slot would revive it.
func (c *File) ClearTruncation() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.truncationDirty {
		return nil
	}
	err := c.writeLocked(make([]byte, truncationLen), truncationAt)
	c.truncationDirty = err != nil
	return err
}
