package mqttstate

import (
	"context"
	"fmt"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A Log is the spool, as far as the store needs it to resolve intents. See SpoolLog.
type Log interface {
	// Reserve returns a new unique key, and a log offset that no later message precedes. It must not block.
	Reserve() (messageID string, logOffset int64)
	// Find returns those of the unique keys that are committed at or after logOffset, each with its
	// Receipt.Awaits. It first waits until all appended messages are committed.
	Find(ctx context.Context, logOffset int64, messageIDs map[string]bool) (map[string]Location, error)
}

type noLog struct{}

func (noLog) Reserve() (string, int64) { return "", 0 }

func (noLog) Find(context.Context, int64, map[string]bool) (map[string]Location, error) {
	return map[string]Location{}, nil
}

// An intent is a receipt whose message may or may not be in the spool.
type intent struct {
	session  *Session
	packetID uint16
	receipt  Receipt
}

// Resolve looks in the spool for the messages of the session's intents. It marks those that it finds as Stored
// and frees the other packet ids. Call it before a resumed session receives packets, when the previous connection
// stores nothing any more, and reject the connection if it fails. Without intents it returns at once.
func (s *Session) Resolve(ctx context.Context) error {
	if s == nil {
		return nil
	}
	s.store.mu.Lock()
	intents := s.intentsLocked()
	s.store.mu.Unlock()
	return s.store.resolve(ctx, intents)
}

func (s *Session) intentsLocked() (intents []intent) {
	for packetID, r := range s.receipts {
		if r.Stage == Intended {
			intents = append(intents, intent{s, packetID, r})
		}
	}
	return intents
}

// resolveSoonLocked hands the intents of a session that stores nothing any more to resolveAbsent.
func (s *Session) resolveSoonLocked() {
	for _, in := range s.intentsLocked() {
		put(&s.store.unresolved, in, struct{}{})
		s.store.interrupted.Notify()
	}
}

// resolveAbsent resolves the intents of absent clients until ctx ends. If that were left to their
// return, retention could delete the messages first, and the repeats would be stored.
func (st *Store) resolveAbsent(ctx context.Context) {
	for failing := false; ctx.Err() == nil && st.interrupted.Wait(ctx); {
		intents := st.pendingIntents()
		if len(intents) == 0 {
			continue
		}
		err := st.resolve(ctx, intents)
		if err != nil && !failing && ctx.Err() == nil {
			st.logger.Warn("cannot check interrupted QoS 2 messages; retrying", "err", err)
		}
		if failing = err != nil; failing {
			wake.Sleep(ctx, retryDelay)
		}
		st.interrupted.Notify()
	}
}

// pendingIntents forgets the intents that have been resolved, and returns the others.
func (st *Store) pendingIntents() (intents []intent) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for in := range st.unresolved {
		if in.pendingLocked() {
			intents = append(intents, in)
		} else {
			drop(&st.unresolved, in)
		}
	}
	return intents
}

func (in intent) pendingLocked() bool {
	r, ok := in.session.receipts[in.packetID]
	return ok && r == in.receipt
}

func (st *Store) resolve(ctx context.Context, intents []intent) error {
	if len(intents) == 0 {
		return nil
	}
	from, ids := intents[0].receipt.logOffset, map[string]bool{}
	for _, in := range intents {
		from, ids[in.receipt.MessageID] = min(from, in.receipt.logOffset), true
	}
	found, err := st.log.Find(ctx, from, ids)
	if err != nil {
		return fmt.Errorf("cannot look for QoS 2 messages in the spool: %w", err)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, in := range intents {
		if !in.pendingLocked() {
			continue // a concurrent call was faster
		}
		c := change{kind: kindEndReceive, packetID: in.packetID}
		if awaits, ok := found[in.receipt.MessageID]; ok {
			c.kind, c.receipt = kindReceipt, Receipt{Stage: Stored, Checksum: in.receipt.Checksum, Awaits: awaits}
		}
		in.session.recordLocked(&c)
	}
	return nil
}
