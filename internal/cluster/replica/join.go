package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/spool"
)

const resyncAdvice = "promote this replica if its data is the right one, or else discard it with 'sluice replica resync'"

// resumeOffset returns the log offset from which a slave continues with a master, or wire.WantSeed.
// It returns an error if that would discard anything before the slave's committed offset that the master lacks.
func resumeOffset(ours, theirs *wire.Hello, committed int64) (int64, error) {
	offset, related := wire.SharedEnd(ours, theirs)
	switch {
	case ours.End == 0 && !related:
		return wire.WantSeed, nil
	case ours.Incomplete && (!related || offset < ours.End):
		return wire.WantSeed, nil // a partial copy has nothing of its own
	case !related:
		return 0, needsOperator("this store has messages, and no history in common with the master's; %s", resyncAdvice)
	case offset < committed:
		return 0, needsOperator("this store has committed messages up to offset %d, and the master has them only up to %d; %s",
			committed, offset, resyncAdvice)
	case offset < theirs.Start || offset < ours.Start:
		return wire.WantSeed, nil
	}
	return offset, nil
}

// join makes the store a prefix of the master's, and asks for the rest.
//
// A power cut before the epochs are saved leaves the old ones, with a log that is whole or truncated.
// They still describe it, so the next join comes to the same offset. Nothing is appended before the save.
func (s *slave) join(conn *wire.Conn, ours, theirs *wire.Hello) error {
	r, saved, sp := s.r, s.r.meta.get(), s.r.store.Load().spool
	// A slave that cannot store the stream, or must not, never gets as far as a heartbeat.
	if _, related := wire.SharedEnd(ours, theirs); related && !slices.Contains(theirs.InSync, ours.ID) {
		r.delisted.Store(true)
		_ = r.meta.update(func(m *meta) { m.Promotable = false }) // the next join or heartbeat tries again
	}
	if err := checkRelease(theirs); err != nil {
		return err
	}
	if err := checkSettings(ours, theirs); err != nil {
		return err
	}
	f, err := conn.Expect(wire.Tombstones, maxControlFrame)
	if err != nil {
		return err
	}
	tombstones, err := wire.DecodeJSON[[]spool.Tombstone](f)
	if err != nil {
		return err
	}
	committed := max(sp.Committed(), r.progress.get().Committed)
	if saved.Led && len(saved.InSync) == 0 {
		committed = ours.End // it was a master that waited for nobody
	}
	offset, err := resumeOffset(ours, theirs, committed)
	if err == nil {
		offset, err = adoptSegmentSize(offset, sp, theirs)
	}
	if saved.Seeding || s.resync.Load() != nil || err == nil && sp.NeedsSeed() {
		offset, err = wire.WantSeed, nil
	}
	if err != nil {
		return err
	}

	s.forgetLostEnd(*ours, theirs)

	connected := func(l *link) { *l = link{conn: conn, address: theirs.Address, term: theirs.Term, end: theirs.End} }
	if offset != wire.WantSeed && (offset < ours.End || len(sp.ExtraTombstones(tombstones, theirs.Start)) > 0) {
		r.log.Warn("removing what the master never committed; a copy of the records stays in quarantine/", "from", offset, "to", ours.End)
		err = s.reopen(func(o spool.Options) (*spool.Spool, error) {
			return spool.OpenRewound(o, offset, tombstones, theirs.Start)
		})
	}
	if offset == wire.WantSeed || errors.Is(err, spool.ErrNeedsSeed) {
		s.update(Seeding, connected)
		offset, err = wire.WantSeed, s.seed(conn, theirs)
	}
	if err == nil {
		_, err = r.store.Load().spool.FlushLocal(context.Background())
	}
	if err == nil {
		err = r.meta.update(func(m *meta) {
			m.Promotable = m.Promotable && !m.Led && m.Term == theirs.Term
			m.Term, m.LatestTerm, m.Epochs, m.Seeding = theirs.Term, max(m.LatestTerm, theirs.Term), theirs.Epochs, false
			m.Led, m.InSync, m.Drained = false, nil, nil
		})
	}
	if err != nil {
		return err
	}
	s.update(CatchingUp, connected)
	if r.meta.get().LatestTerm > theirs.Term {
		return errors.New("it has been replaced")
	}
	if offset == wire.WantSeed {
		return nil
	}
	return conn.Send(wire.Frame{Type: wire.Join, A: offset})
}

// forgetLostEnd withdraws the report that the log has lost its end, if the master has those very records.
func (s *slave) forgetLostEnd(ours wire.Hello, theirs *wire.Hello) {
	sp, end := s.r.store.Load().spool, ours.End
	// An epoch that starts at the log's end may have been opened after the loss, and then has other records.
	if n := len(ours.Epochs); n > 1 && ours.Epochs[n-1].Start == end {
		return
	}
	for _, loss := range sp.Losses() {
		ours.End = loss.To
		if shared, _ := wire.SharedEnd(&ours, theirs); !loss.AtEnd() || loss.From != end || shared < loss.To {
			continue
		}
		s.r.log.Info("the master has the records that this log has lost", "from", loss.From, "to", loss.To)
		if err := sp.ForgetLoss(loss); err != nil {
			s.r.log.Warn("cannot withdraw the report of the loss", "err", err)
		}
	}
}

// seed replaces the log by the start of the master's.
func (s *slave) seed(conn *wire.Conn, theirs *wire.Hello) error {
	if err := conn.Send(wire.Frame{Type: wire.Join, A: wire.WantSeed}); err != nil {
		return err
	}
	first, err := conn.Expect(wire.Seed, maxControlFrame)
	if err != nil {
		return err
	}
	s.r.log.Info("copying the master's store from its beginning", "master", theirs.Address, "from", theirs.Start, "to", theirs.End)
	seed := &seedReader{conn: conn, rest: first.Payload, ended: len(first.Payload) == 0}
	return s.discard(func(o spool.Options) (*spool.Spool, error) { return spool.OpenSeeded(o, seed) })
}

// discard marks the store as incomplete, and then lets open replace its log. After a power cut the
// mark makes the next join begin again.
func (s *slave) discard(open func(spool.Options) (*spool.Spool, error)) error {
	err := s.r.meta.update(func(m *meta) {
		m.Seeding, m.Incomplete, m.Promotable, m.Epochs = true, true, false, nil
		m.Led, m.InSync, m.Drained = false, nil, nil
	})
	if err == nil {
		err = s.r.progress.replace(election.Progress{})
	}
	if err != nil {
		return err
	}
	s.r.delisted.Store(false)
	if req := s.resync.Swap(nil); req != nil {
		req.done <- nil
	}
	return s.reopen(open)
}

// reopen closes the store and opens it with open. After an error it stays closed until the next attempt.
func (s *slave) reopen(open func(spool.Options) (*spool.Spool, error)) error {
	s.r.closeStore()
	store, err := s.r.openStore(Slave, open)
	if err != nil {
		return fmt.Errorf("cannot reopen the store: %w", err)
	}
	s.r.runStore(store)
	return s.checkCopy()
}

// checkCopy returns an error if a loss has just made this slave another copy than the one that its master knows.
func (s *slave) checkCopy() error {
	before := s.r.meta.get().Store
	err := s.r.disownLosses()
	if err == nil && s.r.meta.get().Store != before {
		err = errors.New("this store has lost records, and joins again as a new copy")
	}
	return err
}

// A seedReader reads the payloads of Seed frames.
type seedReader struct {
	conn  *wire.Conn
	rest  []byte
	ended bool
}

func (r *seedReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.ended {
			return 0, io.EOF
		}
		f, err := r.conn.Expect(wire.Seed, maxControlFrame)
		if err != nil {
			return 0, err
		}
		r.rest, r.ended = f.Payload, len(f.Payload) == 0
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
