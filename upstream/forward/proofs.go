package forward

import (
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/sluicemq/sluice/upstream/refusal"
)

// This file collects what sources learn about a receiver. Other topics say nothing about a message, because a server may deny a
// whole topic. Nor do other series, such as another tenant's.

// An attempt numbers the batches of a ledger in the order of their starts.
type attempt uint64

// A scope names the messages that share their evidence.
type scope struct {
	topic    string
	settings int64 // see Note.Proven
	series   int   // 1 + the queue of a series, or 0 for the topic
	replay   bool
}

// evidence is what is known in one scope. Its lock is a leaf.
type evidence struct {
	mu     sync.Mutex
	proven bool    // a message has been stored
	last   attempt // the newest that has stored one
	codes  map[int]refusal.History
}

func (e *evidence) isProven() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.proven
}

func (e *evidence) lastDelivery() attempt {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.last
}

func (e *evidence) recordDelivery(by attempt) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.proven, e.last = true, max(e.last, by)
}

func (e *evidence) history(code int) refusal.History {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.codes[code]
}

func (e *evidence) record(code int, change func(*refusal.History)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.codes == nil {
		e.codes = map[int]refusal.History{}
	}
	h := e.codes[code]
	change(&h)
	e.codes[code] = h
}

func (l *Ledger) evidence(s scope) *evidence {
	known, ok := l.proofs.Load(s)
	if !ok {
		known, _ = l.proofs.LoadOrStore(s, new(evidence))
	}
	e, _ := known.(*evidence)
	return e
}

// restoreProof shares the proof of a loaded or inherited note with the other sources of its topic.
func (l *Ledger) restoreProof(n *Note) {
	if n.Proven != 0 {
		l.evidence(scope{topic: n.Source.Topic, settings: n.Proven}).recordDelivery(0)
	}
}

// UseSettings names the settings that can make the receiver refuse all messages. A driver that returns a SuspectError
// or a ClosedError must call it before the first batch.
func (c *Core) UseSettings(settings ...string) { c.settings = fmt.Sprintf("%q", settings) }

// topicScope has only 16 bits of the checksum, so that a saved note cannot confirm a guessed password.
func (t *Transfer) topicScope() scope {
	return scope{topic: t.Source.Topic, settings: 1 + int64(crc32.ChecksumIEEE([]byte(t.core.settings+t.Topic+t.Transform))>>16)}
}

// evidence returns that of the batch's experiments. Dead letters, of which most are bad, set no precedent for other messages.
func (t *Transfer) evidence() *evidence {
	s := t.topicScope()
	s.replay = t.hasDeadLetters()
	if t.OwnSeries {
		s.series = 1 + t.Source.Queue
	}
	return t.core.ledger.evidence(s)
}

// prove records that the receiver has stored a message in an attempt, which is zero if unknown.
func (t *Transfer) prove(by attempt) {
	if t.core.settings == "" {
		return
	}
	s := t.topicScope()
	t.State.Proven = s.settings
	if t.OwnSeries {
		t.evidence().recordDelivery(by)
		by = 0
	}
	t.core.ledger.evidence(s).recordDelivery(by)
}

// proveInherited makes up for the proof that notes of earlier releases lack. Notes that were handed over from RocketMQ say
// nothing of these settings.
func (t *Transfer) proveInherited() {
	if st := t.State; st.Proven == 0 && st.Acked > st.First && st.Target.BrokerName == "" {
		t.prove(0)
	}
}

// Proven reports whether the batch's settings have delivered a message of its topic. The State must be locked.
func (t *Transfer) Proven() bool {
	s := t.topicScope()
	return t.State.Proven == s.settings || t.core.ledger.evidence(s).isProven()
}

// Unproven reports whether the batch is of a series that has delivered nothing with settings that have served others.
func (t *Transfer) Unproven() bool {
	return t.OwnSeries && t.State.Proven != t.topicScope().settings && t.Proven()
}

// certain reports whether a refusal needs no experiment.
func (t *Transfer) certain(e *SuspectError) bool {
	return t.Once || (e.Definite && t.hasDeadLetters()) || (e.Exact && t.Proven())
}

// hasDeadLetters reports whether the messages have been blamed before, so that they need no witness.
func (t *Transfer) hasDeadLetters() bool { return !t.Source.Spooled() && !t.Unrefused }

// recordStored takes note of the messages that a request has stored. The first accepted of its slots are in order.
func (t *Transfer) recordStored(r *request, accepted int) {
	found := false
	for i := range r.slots {
		slot := &r.slots[i]
		if slot.Remembered || (!slot.Stored() && !slot.Partial) {
			continue
		}
		found = true
		if i >= accepted && r.caps.Probes {
			s := t.State.searching()
			s.rule, s.itemized = s.rule.Overtaken(slot.Offset+1, time.Now()), s.itemized || !t.Probe || slot.Partial
		}
	}
	if found {
		t.prove(t.attempt)
		t.core.refusingSince.Store(nil)
		t.core.failedProbes.Store(0)
	}
}
