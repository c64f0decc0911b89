package tail

import (
	"cmp"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/broker/landing"
)

// Each message carries a checkpoint in its landing.Position mark: how far its file is stored with it. The spool
// keeps the last checkpoint of each stream of a file, as durably as the message. After a start or a failed append,
// reading resumes at the file's own position and passes over what the checkpoints cover.

// A progress says how much of one stream of a file is stored.
type progress struct {
	offset int64 // all of the stream's lines before it are stored
	pieces int   // and so many records of the line there, which is too long for one
}

// A checkpoint is a progress with the evidence that a file still has the content that was stored.
type checkpoint struct {
	progress
	sum      uint32 // of the bytes before the offset
	modified int64  // the file's time when it was read, in ms, modulo 2^timeBits
}

// The sequence of a mark has the pieces above the offset, and its fingerprint the sum above the time.
const (
	offsetBits = 48
	timeBits   = 40
	sumBytes   = 256
)

func (f *file) cursorName(of stream) landing.ID { return landing.Name("tail", f.ID, of.String()) }

func (c checkpoint) mark(cursor landing.ID) landing.Mark {
	return landing.Mark{
		Kind: landing.Position, Cursor: cursor,
		Sequence: int64(c.pieces)<<offsetBits | c.offset, Fingerprint: int64(c.sum)<<timeBits | c.modified,
	}
}

func parseCheckpoint(sequence, fingerprint int64) checkpoint {
	p := progress{sequence & (1<<offsetBits - 1), int(sequence >> offsetBits)}
	return checkpoint{p, uint32(uint64(fingerprint) >> timeBits), fingerprint & (1<<timeBits - 1)}
}

// checkpointAt returns the checkpoint of a progress. data is the file's content at an offset, and reaches up to p.
func (f *file) checkpointAt(p progress, data []byte, at int64) checkpoint {
	sum := xxhash.Sum64(data[max(f.sumStart(p), at)-at : p.offset-at])
	return checkpoint{p, uint32(sum >> timeBits), f.Modified / 1e6 & (1<<timeBits - 1)}
}

func (f *file) sumStart(p progress) int64 { return min(max(p.offset-sumBytes, f.First.At), p.offset) }

// passed reports whether the file's own position includes a progress of a stream.
func (f *file) passed(of stream, p progress) bool {
	own := max(f.Offset, f.Ahead[of])
	return own > p.offset || own == p.offset && p.pieces == 0
}

// A recovery is what the spool knows about a stream of a file beyond the file's own position.
type recovery struct {
	found      checkpoint
	unverified bool     // found has not been compared with the file yet
	stored     progress // verified
}

// loadCheckpoints takes a file's checkpoints from the spool. They are verified when it is read, because
// a scan may have to find the file first.
func (d *Door) loadCheckpoints(f *file) {
	for of := range streamCount {
		sequence, fingerprint, ok := d.o.Ingest.Position(f.cursorName(of))
		if !ok {
			continue
		}
		d.checkpointed[f] = true
		if c, r := parseCheckpoint(sequence, fingerprint), &f.recovered[of]; c != r.found && !f.passed(of, c.progress) {
			r.found, r.unverified, f.Idle = c, true, false
		}
	}
}

// storedTo returns the offset up to which the file is stored, at least in the stream that was read last.
func (f *file) storedTo() int64 {
	offset := f.Offset
	for _, r := range f.recovered {
		offset = max(offset, r.found.offset)
	}
	return offset
}

// verifyCheckpoints compares the unverified checkpoints with an open file. If the file has lost stored lines
// and got others, the place of the change is unknown: it is read from its own position, and gets a gap.
func (d *Door) verifyCheckpoints(l *logFiles, f *file) error {
	for i := range f.recovered {
		r := &f.recovered[i]
		if !r.unverified {
			continue
		}
		stored, err := f.verify(r.found)
		if err != nil {
			return err
		}
		if stored != r.found.progress {
			if same, err := f.intact(f.content(), f.verified.size); !same || err != nil { // a copy may have the lines
				f.truncated = err == nil
				return cmp.Or(err, errRaced)
			}
		}
		if r.unverified = false; stored == (progress{}) {
			d.skip(l, causeVanished, 0)
			r.found, d.moved = checkpoint{}, true
		} else {
			r.stored = stored
		}
	}
	return nil
}

// matchesCheckpoint reports whether content has the bytes that the file had before a checkpoint.
func (f *file) matchesCheckpoint(content io.ReaderAt, c checkpoint) (bool, error) {
	from := f.sumStart(c.progress)
	data, err := readAt(content, make([]byte, c.offset-from), from)
	return int64(len(data)) == c.offset-from && f.checkpointAt(c.progress, data, from).sum == c.sum, ignoreDamage(err)
}

// verify returns how much of the open file a checkpoint shows to be stored; zero if it is of other content.
func (f *file) verify(c checkpoint) (progress, error) {
	if same, err := f.matchesCheckpoint(f.content(), c); same || err != nil {
		return c.progress, err
	}
	// A rotation is stored completely if it only lacks its last lines: those written after it was copied, or lost
	// in a power cut. For the live file its time cannot show that, because a host may boot with an earlier date.
	if later := (f.Modified/1e6 - c.modified) << (64 - timeBits); later > 0 || !f.Rotated {
		return progress{}, nil
	}
	end, err := f.contentEnd(c.offset)
	if end >= c.offset || err != nil {
		return progress{}, err
	}
	return progress{offset: end}, nil
}

// contentEnd returns where the data of the open file ends. A gzip file is read only up to limit.
func (f *file) contentEnd(limit int64) (int64, error) {
	if !f.Gzip {
		return dataEnd(f.handle, f.verified.size)
	}
	end, err := io.Copy(io.Discard, io.NewSectionReader(f.content(), 0, limit))
	return end, ignoreDamage(err)
}

// needsCheckpoints reports whether the file's own position lacks something that its checkpoints say.
func (f *file) needsCheckpoints() bool {
	for of, r := range f.recovered {
		if !f.Ignored && (r.unverified || !f.passed(stream(of), r.stored)) {
			return true
		}
	}
	return false
}

// forgetCheckpoints drops the checkpoints that the saved positions have passed, and those of files that are gone.
func (d *Door) forgetCheckpoints() {
	for f := range d.checkpointed {
		if l := d.logs[f.Log]; f.needsCheckpoints() && l != nil && slices.Contains(l.files, f) {
			continue
		}
		for of := range streamCount {
			d.o.Ingest.Forget(f.cursorName(of))
		}
		delete(d.checkpointed, f)
	}
}
