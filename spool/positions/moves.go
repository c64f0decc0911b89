package positions

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// The file of moves has two slots of whole pages, written in turn, so that one is always
// whole:
//
//	magic 8 "SLUICEP\1" | checksum of the list 4 | positions 4 | sequence 8 |
//	offset 8, for each position in the order of the list | CRC-32 of the bytes before 4
//
// A slot counts only with the list that it was made for.
const (
	movesMagic = 0x534C554943455001 // "SLUICEP\1"
	headLen    = 24
	pageSize   = 4096
)

func checksum(text []byte) uint32 { return crc32.ChecksumIEEE(text) }

// slotLen is the length of a slot in the file.
func slotLen(positions int) int {
	return (headLen + 8*positions + 4 + pageSize - 1) / pageSize * pageSize
}

type moves struct {
	file     segment.File
	unnamed  bool // its name may not survive a power cut
	sequence int64
	newest   int // slot that counts; the next one goes into the other
	tracker  *state.Tracker
}

// decode returns the newest offsets that were noted for a list of so many positions;
// none when there are none.
func (m *moves) decode(data []byte, list uint32, positions int) (offsets []int64) {
	size := slotLen(positions)
	for slot := range 2 {
		if len(data) < (slot+1)*size {
			break
		}
		if sequence, at, ok := decodeSlot(data[slot*size:], list, positions); ok && (offsets == nil || sequence > m.sequence) {
			m.sequence, m.newest, offsets = sequence, slot, at
		}
	}
	return offsets
}

func decodeSlot(b []byte, list uint32, positions int) (sequence int64, offsets []int64, ok bool) {
	be := binary.BigEndian
	end := headLen + 8*positions
	if be.Uint64(b) != movesMagic || be.Uint32(b[8:]) != list || int(be.Uint32(b[12:])) != positions || be.Uint32(b[end:]) != checksum(b[:end]) {
		return 0, nil, false
	}
	offsets = make([]int64, positions)
	for i := range offsets {
		offsets[i] = int64(be.Uint64(b[headLen+8*i:]))
	}
	return int64(be.Uint64(b[16:])), offsets, true
}

// save notes where the readers of a list are.
func (m *moves) save(fsys segment.FS, path string, list uint32, at List) error {
	size := slotLen(at.Len())
	if err := m.open(fsys, path, 2*int64(size)); err != nil {
		return err
	}
	be := binary.BigEndian
	b := be.AppendUint64(make([]byte, 0, size), movesMagic)
	b = be.AppendUint32(be.AppendUint32(b, list), uint32(at.Len()))
	b = be.AppendUint64(b, uint64(m.sequence+1))
	for i := range at.Len() {
		b = be.AppendUint64(b, uint64(at.At(i).Offset))
	}
	b = be.AppendUint32(b, checksum(b))
	next := 1 - m.newest
	if _, err := m.file.WriteAt(b[:size], int64(next*size)); err != nil {
		return err
	}
	if err := m.file.Sync(); err != nil {
		return err
	}
	if m.unnamed {
		if err := fsys.SyncDir(filepath.Dir(path)); err != nil {
			return err
		}
		m.unnamed = false
	}
	m.sequence, m.newest = m.sequence+1, next
	m.tracker.Saved(m.sequence)
	return nil
}

// open opens the file, and makes sure that it has all its blocks: on a full disk
// positions still move.
func (m *moves) open(fsys segment.FS, path string, size int64) (err error) {
	if m.file == nil {
		if m.file, err = fsys.Open(path); errors.Is(err, fs.ErrNotExist) {
			m.file, err = fsys.Create(path)
			m.unnamed = true
		} else if err == nil {
			if err = settle(m.file); err != nil {
				err = errors.Join(err, m.file.Close())
			}
		}
		if err != nil {
			m.file = nil
			return err
		}
	}
	if have, err := m.file.Size(); err != nil || have >= size {
		return err
	}
	_, err = m.file.WriteAt(make([]byte, size), 0) // what it has is of another list
	return err
}

// settle makes a file durable as it reads: a killed process may have left the newest slot in
// the page cache only, and the other one is about to be written over. It is written once
// more, as a sync may have failed before.
func settle(f segment.File) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil {
		return nil // nobody has read it either
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		return err
	}
	return f.Sync()
}

func (m *moves) close() error {
	if m.file == nil {
		return nil
	}
	return m.file.Close()
}
