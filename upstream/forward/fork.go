package forward

import (
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// After a roll-back, or beside a clone, a receiver's cursor has passed messages that this spool lacks. The backlog
// from before the fork must not be sent again, and what follows it needs a new epoch:
//
//	receiver   a b c x y     its cursor is after y
//	spool        b c d e     b and c are shared; d begins the new epoch
//
// Two copies of a queue that have one message in common also have all earlier ones in common.

// A Comparer is a Publisher whose DedupCursor receiver can list what it has stored of the source.
type Comparer interface {
	// SharedTo returns the offset after the last message in [from, to) that the receiver has and State.Matches,
	// or from if it finds none. An error is transient.
	SharedTo(from, to int64) (int64, error)
}

// ErrBeyondEnd is ErrGone for an offset that its queue has not reached.
var ErrBeyondEnd = fmt.Errorf("%w yet", ErrGone)

// ErrDeleted is ErrGone for an offset before the start of its queue.
var ErrDeleted = fmt.Errorf("%w any more", ErrGone)

// checkBehind has it announced if another copy of the spool has moved a cursor. It precedes State.adopt.
func (c *Core) checkBehind(st *State, cursor *Cursor) {
	if cursor.Next <= st.Acked {
		return
	}
	found, err := st.fingerprintAt(nil, cursor.Next-1)
	if errors.Is(err, ErrBeyondEnd) || err == nil && found != cursor.Fingerprint {
		c.clones.FoundBehind()
	}
}

// Matches reports whether the spool has the messages of a receiver's run.
func (s *State) Matches(run protocol.LandedRun) (bool, error) {
	var folded int64
	for i := range run.Count {
		fingerprint, err := s.fingerprintAt(nil, run.From+i)
		if errors.Is(err, ErrGone) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		folded = cargo.Fold(folded, fingerprint)
	}
	return folded == run.Fingerprints, nil
}

// countShared returns how many of ms another copy is known to have delivered.
func (s *State) countShared(ms []message.Message) (int, error) {
	if first := ms[0].QueueOffset; first < s.SharedFrom || first >= s.SharedTo {
		return 0, nil
	}
	if same, err := s.has(ms, s.SharedTo-1, s.SharedFingerprint); !same {
		return 0, err
	}
	return countBelow(ms, s.SharedTo), nil
}

// fork handles a receiver whose last message is not the spool's. It sets SharedTo if the receiver has the first of ms,
// and otherwise begins a new epoch: a duplicate is better than a loss.
func (t *Transfer) fork(ms []message.Message) error {
	st, first := t.State, ms[0].QueueOffset
	comparer, ok := t.publisher.(Comparer)
	if !ok || st.Ticket == 0 || !st.Source.Spooled() || first < st.First {
		st.renew(first, CauseNewEpoch)
		return nil
	}
	// The search reads the receiver's queue, so a frozen root must not make it at each boot. No other copy has a
	// message that this process has stored, unless the process itself has been rolled back.
	if ms[0].PhysicalOffset < st.ledger.o.Opened || st.verified {
		to, err := comparer.SharedTo(first, st.Acked)
		if err != nil {
			return fmt.Errorf("cannot find out which messages another copy of this store has delivered: %w", err)
		}
		if to > first {
			return st.share(first, to)
		}
	}
	old := st.Note
	st.renew(first, CauseNewEpoch)
	// The epoch is not random, so that each copy that has this message finds the cursor.
	st.Epoch = fmt.Sprintf("%016X", xxhash.Sum64(fmt.Append(nil, old.Epoch, first, cargo.Fingerprint(&ms[0]))))
	// After a crash, the forwarder may be before the fork again.
	st.SharedFrom, st.SharedTo, st.SharedFingerprint = old.SharedFrom, old.SharedTo, old.SharedFingerprint
	return nil
}

func (s *State) share(from, to int64) error {
	fingerprint, err := s.fingerprintAt(nil, to-1)
	if err == nil {
		s.SharedFrom, s.SharedTo, s.SharedFingerprint = from, to, fingerprint
	}
	return err
}
