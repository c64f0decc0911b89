package offline

import (
	"errors"
	"io/fs"
	"os"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
)

// A Checkpoint is what the checkpoint file says, which is drawn in
// docs/contributing/formats-log.md.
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

// lost reports whether the file is missing, or is Sluice's and says nothing.
func (c Checkpoint) lost() bool { return !c.Found || c.Ours && !c.Whole && c.Durable == 0 }

func (s *Store) readCheckpoint() error {
	data, err := os.ReadFile(s.path("checkpoint"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s.saved = checkpoint.Decode(data)
	s.check = describeCheckpoint(s.saved)
	return err
}

func describeCheckpoint(st checkpoint.State) Checkpoint {
	c := Checkpoint{Found: true, Ours: st.Ours, Durable: st.Flushed}
	if s := st.Slot; s != nil {
		c.Whole, c.Sequence, c.SegmentBytes = true, s.Sequence, s.SegmentBytes
		c.Dispatched, c.Units, c.Plain = s.Dispatched, s.MaxSum, s.CRCFrom
	}
	return c
}

// Checkpoint is what the checkpoint file says.
func (s *Store) Checkpoint() Checkpoint { return s.check }
