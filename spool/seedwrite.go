package spool

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/seed"
	"github.com/sluicemq/sluice/spool/segment"
)

// WriteSeed writes what a follower needs to begin at the log's start, and returns that start: the
// retained records before it, the bounds of all queues there, the tombstones and the log's format.
//
// Appends and retention continue meanwhile, and the seed follows the start as that moves. It may move
// again before the follower has read from it. Memory holds one record and the bounds of the queues.
func (s *Spool) WriteSeed(ctx context.Context, w io.Writer) (start int64, err error) {
	out := seed.NewWriter(w, seed.Header{SegmentBytes: s.log.SegmentBytes(), CRCFrom: s.log.CRCFrom(), Packed: s.queues.FileEntries() == 0})
	for sent := int64(0); ctx.Err() == nil; {
		start = s.log.CompleteFrom() // read before the files, which exist before the start passes them
		if sent, err = s.writeRetained(ctx, out, sent); err != nil {
			return 0, fmt.Errorf("cannot write the seed: %w", err)
		}
		var trailer seed.Trailer
		err = s.whileOpen(func() (err error) {
			trailer, err = s.queues.SeedTrailer(start)
			return err
		})
		if s.log.CompleteFrom() != start {
			continue
		}
		if err == nil {
			err = out.Finish(trailer)
		}
		if err != nil {
			return 0, fmt.Errorf("cannot write the seed: %w", err)
		}
		return start, nil
	}
	return 0, ctx.Err()
}

// writeRetained writes the retained records from a log offset on, and returns the end of their last file.
// A file that is replaced meanwhile loses only records that no queue needs any more.
func (s *Spool) writeRetained(ctx context.Context, out *seed.Writer, from int64) (end int64, err error) {
	for {
		files := s.log.Retained().Files()
		i, _ := held.Search(files, from)
		if i == len(files) {
			return from, nil
		}
		m, err := s.log.Retained().Acquire(max(from, files[i].From))
		if errors.Is(err, held.ErrNoFile) {
			continue
		}
		if err != nil {
			return 0, err
		}
		f := held.File{From: max(from, m.From), To: m.To}
		err = s.writeRetainedFile(ctx, out, m, f)
		if m.Release(); err != nil {
			return 0, err
		}
		from = f.To
	}
}

// writeRetainedFile writes the intact records of m in the range of f as one file.
func (s *Spool) writeRetainedFile(ctx context.Context, out *seed.Writer, m *held.Mapping, f held.File) error {
	err := s.eachRetained(m, f.From, func(v *message.View) error {
		f.Bytes += int64(v.Size())
		return ctx.Err()
	})
	if err != nil || f.Bytes == 0 {
		return err
	}
	if err := out.BeginFile(f); err != nil {
		return err
	}
	return s.eachRetained(m, f.From, func(v *message.View) error {
		return errors.Join(ctx.Err(), out.Record(v.Bytes()))
	})
}

// eachRetained calls f with the intact records of m from a log offset on. It fails at a place that the
// device may be able to read later.
func (s *Spool) eachRetained(m *held.Mapping, from int64, f func(*message.View) error) (err error) {
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	m.Each(from, func(v *message.View) bool {
		err = f(v)
		return err == nil
	}, func(d held.Damage) bool {
		if d.Fault != nil && !s.log.Reader.FaultIsPermanent(d.From) {
			err = d.Fault
		}
		return err == nil
	})
	return err
}
