package delay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// The timer's progress is in config/timercheck, one page:
//
//	   0  Apache's: time read to 8 | its timer log's end 8 | queue offset 8 | that of the
//	      master 8 | version: state 8, time 8, counter 8
//	1024  ours, two slots written in turn:
//	      magic "SLUICET\1" 8 | sequence 8 | synced 8 | known 8 | gone 8 | floor 8 | units 8 |
//	      marks 8 | for each: from 8, due 8, offset 8, its highest bit for a recall |
//	      CRC-32C of the bytes before 4
const (
	checkMagic   = 0x534C554943455401 // "SLUICET\1"
	checkPage    = 4096
	slotsAt      = 1024
	slotLen      = 1024
	slotHead     = 64
	maxSlotMarks = (slotLen - slotHead - 4) / 24
)

// progress is how far the timer is.
type progress struct {
	passed passed
	// known is the queue offset below which passed tells of all messages.
	known int64
	// synced is the queue offset below which all that waits is durably in the timer log,
	// which then had so many units in the files that end after floor.
	synced, floor, units int64
}

// foreign is what Apache's broker says of its progress, and would go on from.
type foreign struct {
	readTime int64 // ms; what was due before was delivered
	offset   int64 // messages below are in its timer log
	version  protocol.DataVersion
}

func (f *foreign) append(b []byte) []byte {
	for _, v := range []int64{f.readTime, 0, f.offset, f.offset, f.version.StateVersion, f.version.Timestamp, f.version.Counter} {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func parseForeign(b []byte) foreign {
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[i:])) }
	return foreign{at(0), min(at(16), at(24)), protocol.DataVersion{StateVersion: at(32), Timestamp: at(40), Counter: at(48)}}
}

// A checkpoint is the file. It is not safe for concurrent use.
type checkpoint struct {
	fs       segment.FS
	path     string
	file     segment.File // nil until there is one
	sequence int64
	tracker  *state.Tracker
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// openCheckpoint reads the file. found is false when it does not exist; own is nil when
// nothing of ours is in it that is whole.
func openCheckpoint(fsys segment.FS, path string, log *slog.Logger) (c *checkpoint, own *progress, other foreign, found bool, err error) {
	c = &checkpoint{fs: fsys, path: path, tracker: state.Track(fsys, path, log)}
	if c.file, err = fsys.Open(path); errors.Is(err, fs.ErrNotExist) {
		c.tracker.Check(0)
		return c, nil, other, false, nil
	} else if err != nil {
		return nil, nil, other, false, err
	}
	page := make([]byte, checkPage)
	if size, err := c.file.Size(); err == nil && size > 0 {
		_, _ = c.file.ReadAt(page[:min(size, checkPage)], 0) // what is not read is as good as torn
	}
	// A process that was killed may have left the newest slot in the page cache only, and
	// the other one is about to be written over.
	if _, err = c.file.WriteAt(page, 0); err == nil {
		err = c.file.Sync()
	}
	if err != nil {
		return nil, nil, other, false, errors.Join(fmt.Errorf("write %s: %w", path, err), c.file.Close())
	}
	c.sequence, own = newestSlot(page)
	c.tracker.Check(c.sequence)
	return c, own, parseForeign(page), true, nil
}

// save makes progress durable.
func (c *checkpoint) save(p *progress, other foreign) error {
	if c.file == nil {
		f, err := c.fs.Create(c.path)
		if err != nil {
			return err
		}
		if _, err = f.WriteAt(make([]byte, checkPage), 0); err == nil {
			err = errors.Join(f.Sync(), c.fs.SyncDir(filepath.Dir(c.path)))
		}
		if err != nil {
			return errors.Join(err, f.Close(), c.fs.Remove(c.path))
		}
		c.file = f
	}
	slot := appendSlot(make([]byte, 0, slotLen), c.sequence+1, p)
	_, err := c.file.WriteAt(slot, slotsAt+(c.sequence+1)%2*slotLen)
	if err == nil {
		_, err = c.file.WriteAt(other.append(nil), 0)
	}
	if err == nil {
		err = c.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", c.path, err)
	}
	c.sequence++
	c.tracker.Saved(c.sequence)
	return nil
}

func (c *checkpoint) close() error {
	if c.file == nil {
		return nil
	}
	return c.file.Close()
}

func appendSlot(b []byte, sequence int64, p *progress) []byte {
	marks := p.passed.marks[:min(len(p.passed.marks), maxSlotMarks)]
	for _, v := range []int64{checkMagic, sequence, p.synced, p.known, p.passed.gone, p.floor, p.units, int64(len(marks))} {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	for _, m := range marks {
		b = binary.BigEndian.AppendUint64(b, uint64(m.from))
		b = binary.BigEndian.AppendUint64(b, uint64(m.upTo.Due))
		offset := uint64(m.upTo.Offset)
		if m.upTo.Recall {
			offset |= 1 << 63
		}
		b = binary.BigEndian.AppendUint64(b, offset)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// newestSlot returns the progress in the checkpoint's page, or nil if neither slot is whole.
func newestSlot(page []byte) (newest int64, own *progress) {
	for slot := range 2 {
		if sequence, p := parseSlot(page[slotsAt+slot*slotLen:][:slotLen]); p != nil && sequence > newest {
			newest, own = sequence, p
		}
	}
	return newest, own
}

func parseSlot(b []byte) (sequence int64, p *progress) {
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[i:])) }
	marks := at(56)
	if at(0) != checkMagic || marks < 1 || marks > maxSlotMarks {
		return 0, nil
	}
	end := slotHead + 24*int(marks)
	if crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return 0, nil
	}
	p = &progress{synced: at(16), known: at(24), floor: at(40), units: at(48), passed: passed{gone: at(32)}}
	for i := slotHead; i < end; i += 24 {
		offset := uint64(at(i + 16))
		p.passed.marks = append(p.passed.marks, mark{at(i), timerlog.Unit{Due: at(i + 8), Offset: int64(offset &^ (1 << 63)), Recall: offset>>63 != 0}})
	}
	return at(8), p
}
