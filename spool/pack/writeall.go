package pack

import (
	"cmp"
	"slices"
)

const (
	// maxGap is the distance below which WriteAll joins two pieces. It is less than a page, so that the
	// joined write dirties no page that the pieces would not.
	maxGap = 1024
	// maxRun bounds the bytes of one joined write.
	maxRun = 256 << 10
)

// A Write is the arguments of one call of Store.Write.
type Write struct {
	Queue  *Queue
	Offset int64
	Units  []byte
}

// A piece is the part of a Write that lies in one block.
type piece struct {
	at    int64 // in the file
	units []byte
}

func (p piece) end() int64 { return p.at + int64(len(p.units)) }

// WriteAll is Write for many different queues, with one system call for neighboring blocks. It writes the
// bytes between them again unchanged, so a power cut leaves what it would after Write. After an error, no queue has grown.
func (s *Store) WriteAll(writes []Write) error {
	pieces := make([]piece, 0, len(writes))
	for _, w := range writes {
		for len(w.Units) > 0 {
			at, room, err := s.place(w.Queue, w.Offset)
			if err != nil {
				return err
			}
			n := min(int64(len(w.Units)), room*UnitLen)
			pieces = append(pieces, piece{at, w.Units[:n]})
			w.Offset, w.Units = w.Offset+n/UnitLen, w.Units[n:]
		}
	}
	if err := s.writePieces(pieces); err != nil {
		return err
	}
	for _, w := range writes {
		s.note(w.Queue, w.Offset)
		w.Queue.max = max(w.Queue.max, w.Offset+int64(len(w.Units))/UnitLen)
	}
	return nil
}

func (s *Store) writePieces(pieces []piece) error {
	slices.SortFunc(pieces, func(a, b piece) int { return cmp.Compare(a.at, b.at) })
	var joined []byte
	for len(pieces) > 0 {
		from, run, n := pieces[0].at, pieces[0].units, 1
		for n < len(pieces) && pieces[n].at-pieces[n-1].end() < maxGap && pieces[n].end()-from <= maxRun {
			n++
		}
		if n > 1 {
			size := int(pieces[n-1].end() - from)
			joined = slices.Grow(joined[:0], size)[:size]
			if _, err := s.units.ReadAt(joined, from); err != nil {
				return err
			}
			for _, p := range pieces[:n] {
				copy(joined[p.at-from:], p.units)
			}
			run = joined
		}
		if _, err := s.units.WriteAt(run, from); err != nil {
			return err
		}
		pieces = pieces[n:]
	}
	return nil
}
