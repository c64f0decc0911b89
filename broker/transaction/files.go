package transaction

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// files keep the table beside the topics that it is an index of:
//
//	transaction/table   generation 4 | unit | unit | … | mark; replaced as a whole
//	transaction/redo    unit | … | mark | unit | … | mark; what changed since, the newest counts
//
// The offset of a mark is that of the log before which nothing is missing. The redo log is
// not synced: of one that a power cut tore, the units before the tear count. The generation
// is in the sums of both files, so that an earlier redo log never counts.
type files struct {
	fs         segment.FS
	log        *slog.Logger
	now        func() time.Time
	table      *statefiles.File
	redoPath   string
	redo       segment.File // nil before the first change
	redoBytes  int64
	tableBytes int64
	generation uint32
	savedAt    saveTime // of the last mark that was loaded, or for the next one
	// stale says that the redo log lacks something, or that there is no table: the next
	// save has to be whole.
	stale bool
	buf   []byte
}

// minRedo is how long the redo log may always become before the table is written anew.
const minRedo = 4 << 20

func newFiles(o *Options) *files {
	return &files{
		fs: o.FS, log: o.Logger, now: o.Now, redoPath: filepath.Join(o.Dir, "redo"), stale: true,
		table: statefiles.NewRawFile(o.FS, filepath.Join(o.Dir, "table"), o.Logger),
	}
}

// load calls add with all units, oldest first, and returns the log offset of the last mark.
// ok is false where there is no table to go on with.
func (f *files) load(add func(unit)) (read int64, ok bool, err error) {
	var units []byte
	found, err := f.table.Load(func(b []byte) (err error) {
		units, err = f.check(b)
		return err
	})
	if err != nil || !found {
		return 0, false, err
	}
	redo, err := f.fs.ReadFile(f.redoPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("cannot read the redo log of transactions; recovering them from the commit log", "err", err)
	}
	f.tableBytes = int64(len(units))
	for _, part := range [][]byte{units, redo} {
		for ; len(part) >= unitLen; part = part[unitLen:] {
			u, ok := parseUnit(part, f.generation)
			if !ok {
				break
			}
			if u.state == mark {
				read, f.savedAt = u.offset, u.saveTime()
			} else {
				add(u)
			}
		}
	}
	return read, true, nil
}

// check returns the units of a table that is whole.
func (f *files) check(table []byte) (units []byte, err error) {
	if len(table) < 4+unitLen || (len(table)-4)%unitLen != 0 {
		return nil, fmt.Errorf("a table of %d bytes is not whole", len(table))
	}
	f.generation = binary.BigEndian.Uint32(table)
	units = table[4:]
	for at := 0; at < len(units); at += unitLen {
		u, ok := parseUnit(units[at:], f.generation)
		if !ok || (u.state == mark) != (at == len(units)-unitLen) {
			return nil, fmt.Errorf("unit %d of %d is damaged", at/unitLen, len(units)/unitLen)
		}
	}
	return units, nil
}

// full tells whether the next save has to be whole.
func (f *files) full() bool { return f.stale || f.redoBytes > max(minRedo, 2*f.tableBytes) }

// saveAll replaces the table. When it returns nil the new one is durable.
func (f *files) saveAll(units []unit, read int64) error {
	// One that was lost may have had the generation behind the last one known.
	f.generation = max(f.generation+1, seconds(f.now()))
	f.buf = binary.BigEndian.AppendUint32(f.buf[:0], f.generation)
	f.encode(units, read)
	f.stale = true
	if err := f.table.Save(statefiles.Bytes(f.buf)); err != nil {
		return err
	}
	f.stale, f.tableBytes, f.redoBytes = false, int64(len(f.buf)), 0
	if f.redo != nil {
		return f.redo.Truncate(0)
	}
	return nil
}

// saveChanges adds to the redo log.
func (f *files) saveChanges(units []unit, read int64) (err error) {
	defer func() { f.stale = err != nil }()
	if f.redo == nil {
		f.redo, err = f.fs.Open(f.redoPath)
		if errors.Is(err, fs.ErrNotExist) {
			f.redo, err = f.fs.Create(f.redoPath)
		}
		if err == nil {
			err = f.redo.Truncate(f.redoBytes)
		}
		if err != nil {
			return err
		}
	}
	f.buf = f.buf[:0]
	f.encode(units, read)
	_, err = f.redo.WriteAt(f.buf, f.redoBytes)
	f.redoBytes += int64(len(f.buf))
	return err
}

func (f *files) encode(units []unit, read int64) {
	for _, u := range units {
		f.buf = u.append(f.buf, f.generation)
	}
	f.buf = f.savedAt.mark(read).append(f.buf, f.generation)
}

func (f *files) close() error {
	if f.redo == nil {
		return nil
	}
	err := f.redo.Close()
	f.redo = nil
	return err
}
