package spool

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
	"github.com/sluicemq/sluice/spool/internal/seed"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// OpenSeeded discards the log in o.Dir with its retained records, tombstones, queues and key index,
// installs the result of a leader's WriteSeed and opens the spool as a Follower. It reads r to its end,
// and discards nothing before it has a valid header. The log gets the leader's segment size.
//
// After an error or a power cut, Open accepts the store and it can be seeded again, but its content is
// arbitrary. The caller must therefore record beforehand that the store is incomplete.
func OpenSeeded(o Options, r io.Reader) (*Spool, error) {
	in, err := seed.NewReader(r)
	if err != nil {
		return nil, err
	}
	return openReplaced(o, in.Header, in.Read)
}

// OpenEmptyAt is OpenSeeded for a leader that sends no seed. The log begins at start, which must be a
// multiple of o.SegmentBytes, and each queue begins at the offset of its first record.
func OpenEmptyAt(o Options, start int64) (*Spool, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	if start < 0 || start > seed.MaxLogOffset || start%o.SegmentBytes != 0 {
		return nil, fmt.Errorf("cannot start a log with segments of %d bytes at offset %d", o.SegmentBytes, start)
	}
	return openReplaced(o, seed.Header{SegmentBytes: o.SegmentBytes}, func(putFile) (seed.Trailer, error) {
		return seed.Trailer{Start: start}, nil
	})
}

// putFile stores a file of retained records.
type putFile = func(held.File, held.Source) error

// openReplaced replaces the log and opens it. The steps, and what a power cut after each leaves:
//
//	checkpoint removed        the old log, from which Open rebuilds the queues
//	other files removed       a part of the old log, and then an empty store
//	retained records stored   an empty log at 0; Open quarantines the records
//	tombstones saved          the same
//	segment and checkpoint    an empty log at the start; queues without retained records lack their offsets
//	queues filled and saved   the seeded store
func openReplaced(o Options, h seed.Header, read func(putFile) (seed.Trailer, error)) (*Spool, error) {
	o.Role, o.PackQueues = Follower, o.PackQueues || h.Packed
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	s := &Spool{o: o}
	if err := s.replaceLog(h, read); err != nil {
		return nil, fmt.Errorf("cannot seed spool %s: %w", o.Dir, errors.Join(err, s.Close()))
	}
	return s, nil
}

func (s *Spool) replaceLog(h seed.Header, read func(putFile) (seed.Trailer, error)) error {
	if err := s.lockDir(); err != nil {
		return err
	}
	if err := discardLog(s.dir); err != nil {
		return err
	}
	retained, err := held.Open(s.dir.FS, s.dir.Root)
	if err != nil {
		return err
	}
	defer retained.Close()
	t, err := read(func(f held.File, records held.Source) error {
		if s.o.retentionOptions().Compress { // the records may not fit otherwise, and they come only once
			f.Compressed, f.Columnar = f.Bytes, true
		}
		if len(retained.Files()) == 0 {
			if err := segment.WriteFormat(s.dir.FS, s.dir.Root, held.Features(f)...); err != nil {
				return err
			}
		}
		return retained.Put(f, records)
	})
	if err != nil {
		return err
	}
	if err := tombstones.Write(s.dir.StateFS(), s.dir.Root, t.Tombstones); err != nil {
		return err
	}
	if err := createLog(s.dir, h, t); err != nil {
		return err
	}
	if err := s.openParts(&t); err != nil {
		return err
	}
	return s.checkpoints.save() // recovery goes without one on a full disk, but only the seed has the queues' bounds
}

// discardLog durably removes the log and what is derived from it.
func discardLog(dir *storedir.Dir) error {
	if err := dir.State.Forget(func(rel string) bool { return rel == tombstones.WholeFile }); err != nil {
		return err
	}
	for _, names := range [][]string{
		{checkpoint.FileName},
		append([]string{held.Dir, consumequeue.FilesDir, consumequeue.PackedDir}, keyindex.Dirs()...),
		append([]string{commitlog.DirName, commitlog.SpareDir}, tombstones.Files()...),
	} {
		for _, name := range names {
			if err := dir.FS.RemoveAll(dir.Path(name)); err != nil {
				return err
			}
		}
		if err := dir.FS.SyncDir(dir.Root); err != nil {
			return err
		}
	}
	if err := segment.WriteFormat(dir.FS, dir.Root); err != nil {
		return err
	}
	// Nothing is left of what RocketMQ's broker may have written.
	return errors.Join(dir.MarkStopped(), dir.Claim(storedir.LastRun{Foreign: true}))
}

// createLog durably creates the first segment, and a checkpoint that asks for a rebuild of the queues.
func createLog(dir *storedir.Dir, h seed.Header, t seed.Trailer) error {
	logDir := dir.Path(commitlog.DirName)
	if err := dir.FS.MkdirAll(logDir); err != nil {
		return err
	}
	f, err := dir.FS.Create(filepath.Join(logDir, segment.FileName(t.Start)))
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(h.SegmentBytes), f.Sync(), f.Close(), dir.FS.SyncDir(logDir), dir.FS.SyncDir(dir.Root)); err != nil {
		return err
	}
	file, _, err := checkpoint.Open(dir.FS, dir.Path(checkpoint.FileName))
	if err != nil {
		return err
	}
	slot := checkpoint.Slot{
		Sequence: file.NextSequence(), SegmentBytes: h.SegmentBytes, Dispatched: t.Start, Base: t.Start,
		MaxSum: checkpoint.Rebuild, CRCFrom: h.CRCFrom, LastStoreTime: t.StoreTime,
	}
	return errors.Join(file.Save(slot, t.Start, checkpoint.IndexState{}), file.Close())
}
