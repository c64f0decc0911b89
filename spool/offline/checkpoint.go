package offline

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
)

// A Checkpoint is what the checkpoint file says, which is drawn in
// docs/STORAGE-FORMATS.md.
type Checkpoint struct {
	// Found tells that the file is there, Ours that Sluice wrote it, and Whole
	// that at least one of its two slots has the right CRC: the fields below
	// are set then.
	Found, Ours, Whole bool

	Sequence     int64 // number of the checkpoint
	SegmentBytes int64 // size of a log file
	Dispatched   int64 // log offset before which every record has its unit
	Units        int64 // sum of the queues' maximum offsets at that point
	Plain        int64 // log offset before which records may lack a record CRC
	Durable      int64 // log offset before which all was on disk, 0 if not known
}

const (
	checkpointLen = 4096
	slotA, slotB  = 1024, 1536
	slotLen       = 92
	durableAt     = 2048
	slotMagic     = 0x534C554943450001
)

func readCheckpoint(path string) (Checkpoint, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Checkpoint{}, nil
	}
	if err != nil {
		return Checkpoint{}, err
	}
	return decodeCheckpoint(data), nil
}

func decodeCheckpoint(data []byte) Checkpoint {
	b := make([]byte, checkpointLen)
	copy(b, data)
	be := binary.BigEndian
	c := Checkpoint{Found: true}
	newest := int64(-1)
	for _, at := range []int{slotA, slotB} {
		slot := b[at : at+slotLen]
		if be.Uint64(slot) != slotMagic {
			continue
		}
		c.Ours = true
		field := func(i int) int64 { return int64(be.Uint64(slot[8*i:])) }
		if be.Uint32(slot[slotLen-4:]) != crc32.ChecksumIEEE(slot[:slotLen-4]) || field(1) <= newest {
			continue
		}
		newest, c.Sequence, c.Whole = field(1), field(1), true
		c.SegmentBytes, c.Dispatched, c.Units, c.Plain = field(2), field(3), field(4), field(7)
	}
	mark := b[durableAt : durableAt+12]
	if at := int64(be.Uint64(mark)); at >= 0 && be.Uint32(mark[8:]) == crc32.ChecksumIEEE(mark[:8]) {
		c.Durable = at
	}
	return c
}

// Checkpoint is what the checkpoint file says.
func (s *Store) Checkpoint() Checkpoint { return s.check }
