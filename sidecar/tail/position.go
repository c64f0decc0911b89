package tail

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
)

const (
	markBytes   = 1024
	sampleBytes = 32
)

// A mark is the checksum of a range of a file's content.
type mark struct {
	At  int64  `json:"at,omitempty"`
	Len int    `json:"len"`
	Sum uint64 `json:"sum"`
}

func markOf(at int64, data []byte) mark { return mark{at, len(data), xxhash.Sum64(data)} }

// markBuffers saves several allocations for each read of a log.
var markBuffers = sync.Pool{New: func() any { return new([markBytes]byte) }}

func (m mark) matches(r io.ReaderAt) (bool, error) {
	if m.Len == 0 {
		return true, nil
	}
	buf := markBuffers.Get().(*[markBytes]byte)
	defer markBuffers.Put(buf)
	data, err := readAt(r, slices.Grow(buf[:0], m.Len)[:m.Len], m.At)
	return markOf(m.At, data) == m, ignoreDamage(err)
}

// A cursor says how much of a file is stored.
type cursor struct {
	Offset int64 `json:"offset"` // all lines before it are stored
	// Ahead is the same for each stream that is further, because a message of another one is incomplete.
	Ahead [streamCount]int64 `json:"ahead,omitzero"`
	// Joining marks the streams whose position is inside a multi-line message, as after a cut at the size limit.
	Joining [streamCount]bool `json:"joining,omitzero"`
}

// A position is the saved state of a file: how to recognize it, and how much of it is stored. The inode
// alone is not enough, because inodes are reused, a copy has another, and truncation keeps it.
type position struct {
	ID   string `json:"id"`   // random; the ids of the messages derive from it
	Log  string `json:"log"`  // the name of the log that the file belongs to
	Path string `json:"path"` // where it was last seen, links resolved; "" if it is deleted or moved away
	inode
	Born     int64 `json:"born,omitempty"`     // see birthTime
	Modified int64 `json:"modified,omitempty"` // as last seen, in ns
	End      int64 `json:"end,omitempty"`      // of the data, as last seen
	cursor

	First  mark   `json:"first,omitzero"`   // the first data, after any zeros; empty until there is data
	Before mark   `json:"before,omitzero"`  // the bytes before Offset
	Seen   mark   `json:"seen,omitzero"`    // the last data that was seen, while it is not stored
	Sample []byte `json:"sample,omitempty"` // the first bytes of data, to recognize a copy that First cannot

	Encoding encoding `json:"encoding,omitempty"`
	Gzip     bool     `json:"gzip,omitempty"`     // offsets and marks refer to the decompressed content
	Rotated  bool     `json:"rotated,omitempty"`  // the log's name no longer leads to the file
	Ignored  bool     `json:"ignored,omitempty"`  // not read; recorded so that it does not look new later
	Upgraded bool     `json:"upgraded,omitempty"` // from the first version, which did not record old rotations; until the next scan
	Idle     bool     `json:"idle,omitempty"`     // it was read to its end and has stopped changing

	GuessedAt int64 `json:"guessed,omitempty"` // when its place in the log was guessed, in s; only for status
}

// identified reports whether the file can be recognized by its content.
func (p *position) identified() bool { return p.First.Len > 0 }

// matches reports whether r has the content that the file is known to have.
func (p *position) matches(r io.ReaderAt) (bool, error) {
	if ok, err := p.First.matches(r); !ok || err != nil {
		return false, err
	}
	return p.Before.matches(r)
}

// resembles reports whether r has the length and the first bytes that were seen of a file that is not identified.
func (p *position) resembles(r io.ReaderAt) (bool, error) {
	var other position
	if err := other.identify(r); err != nil {
		return false, err
	}
	last, err := readAt(r, make([]byte, 1), p.End-1)
	return len(last) == 1 && bytes.HasPrefix(other.Sample, p.Sample), err
}

// intact reports whether r is the file itself, at most appended to. If so, it marks the present end, so
// that a truncation shows even if the new content begins like the old.
func (p *position) intact(r io.ReaderAt, size int64) (bool, error) {
	if ok, err := p.matches(r); !ok || err != nil || p.Gzip || p.Ignored || !p.identified() {
		return ok, err
	}
	last, err := markLastData(r, p.Offset, size)
	if err != nil {
		return false, err
	}
	if ok, err := p.Seen.matches(r); !ok || err != nil {
		return false, err
	}
	p.Seen = cmp.Or(last, p.Seen)
	return true, nil
}

// markLastData returns the mark of the last data between two offsets, or an empty one. It bisects the zeros at the
// end of a preallocated file, which may be too many to read at each write.
func markLastData(r io.ReaderAt, from, to int64) (mark, error) {
	buf, end := markBuffers.Get().(*[markBytes]byte), from
	defer markBuffers.Put(buf)
	for low, at := from, max(to-markBytes, from); low < to; at = low + (to-low)/markBytes/2*markBytes {
		block, err := readAt(r, buf[:min(to-at, markBytes)], at)
		if err != nil {
			return mark{}, err
		}
		switch data := trimZeros(block); {
		case len(data) == 0:
			to = at
		case at+markBytes >= to && (at == from || len(data) == markBytes): // the block is the whole mark
			return markOf(at, data), nil
		default:
			end, low = at+int64(len(data)), at+markBytes
		}
	}
	from = max(end-markBytes, from)
	data, err := readAt(r, buf[:end-from], from)
	if len(data) == 0 {
		return mark{}, err
	}
	return markOf(from, data), err
}

// unread returns the number of bytes that the file is known to have after its offset.
func (p *position) unread() int64 {
	if p.Ignored {
		return 0
	}
	return max(p.End-p.Offset, 0)
}

// identify takes the first mark and the encoding from the first data, if there is any. It skips leading
// zeros, which a writer without O_APPEND leaves below its offset after a truncation.
func (p *position) identify(r io.ReaderAt) error {
	at, err := nextData(r, 0)
	if at < 0 {
		return err
	}
	from := at &^ 1 // where a UTF-16 code unit would start
	data, err := readAt(r, make([]byte, markBytes), from)
	if data = trimZeros(data); len(data) == 0 {
		return err
	}
	if from > 0 { // a writer may have filled the zeros since they were read
		if again, err := nextData(r, 0); again != at {
			return err
		}
	}
	p.First, p.Sample = markOf(from, data), bytes.Clone(data[:min(len(data), sampleBytes)])
	p.Offset, p.Encoding = from, detectEncoding(data, p.Encoding)
	return ignoreDamage(err)
}

// identifyAndMark identifies a file of the given size and marks its end.
func (p *position) identifyAndMark(r io.ReaderAt, size int64) error {
	err := ignoreDamage(p.identify(r))
	if err == nil {
		_, err = p.intact(r, size)
	}
	return err
}

// skipTo moves the position to an offset without storing the lines before it.
func (p *position) skipTo(r io.ReaderAt, offset int64) error {
	from := max(offset-markBytes, 0)
	data, err := readAt(r, make([]byte, offset-from), from)
	if err == nil {
		p.cursor, p.Before, p.Seen = cursor{Offset: offset}, markOf(from, data), mark{}
	}
	return err
}

// advance moves the position to c. data is the content at an offset, and reaches at least up to c.
func (p *position) advance(c cursor, data []byte, at int64) {
	if p.First.Len < markBytes && at <= p.First.At {
		first := data[p.First.At-at:]
		if first = trimZeros(first[:min(len(first), markBytes)]); len(first) > p.First.Len {
			p.First, p.Sample = markOf(p.First.At, first), bytes.Clone(first[:min(len(first), sampleBytes)])
		}
	}
	if c.Offset >= p.Seen.At+int64(p.Seen.Len) {
		p.Seen = mark{}
	}
	from := max(c.Offset-markBytes, at)
	p.cursor, p.Before = c, markOf(from, data[from-at:c.Offset-at])
}
