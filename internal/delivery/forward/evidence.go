package forward

import (
	"fmt"
	"hash/crc32"
	"sync"
	"time"
)

// This file collects what the sources of a topic learn about a receiver. Other topics cannot show that a message is at
// fault, because a server may deny a whole topic. They can only cast doubt on that; see ofAllTopics.

const (
	// evidenceAge is how long an observation of the receiver is relied on.
	evidenceAge = time.Minute
	// flakyAge is how long a code is distrusted after a message has failed with it and then got through.
	flakyAge = 5 * time.Minute
	// Such a message adds between these numbers of repeats to later experiments, depending on how often it has failed.
	minFlakyRepeats, maxFlakyRepeats = 16, 64
)

// An attempt numbers the batches of a ledger in the order of their starts.
type attempt uint64

// A proof names a local topic and the settings under which it is sent.
type proof struct {
	topic    string
	settings int64 // see Note.Proven
}

// evidence is what is known under one proof. Its lock is a leaf.
type evidence struct {
	mu sync.Mutex
	deliveries
	codes map[int]codeHistory
}

type deliveries struct {
	proven       bool      // a message has been stored
	last         attempt   // the newest that has stored one
	failedProbes int       // since then
	recoveredAt  time.Time // of the last delivery that followed outageProbes of those
}

// A codeHistory says how experiments with one SuspectError.Code have ended.
type codeHistory struct {
	blamedAt time.Time // zero if a message has passed since
	blames   int       // in a row, each within evidenceAge of the one before
	passedAt time.Time // when a message that had failed got through
	failedAt time.Time // the last failure of such a message
	repeats  int       // to add to an experiment because of those
}

// precedent reports whether the code is known to stand for a bad message.
func (h codeHistory) precedent() bool { return time.Since(h.blamedAt) < evidenceAge }

func (e *evidence) locked(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *evidence) delivered() (d deliveries) {
	e.locked(func() { d = e.deliveries })
	return d
}

func (e *evidence) history(code int) (h codeHistory) {
	e.locked(func() { h = e.codes[code] })
	if time.Since(h.failedAt) >= flakyAge {
		h.repeats = 0
	}
	return h
}

func (e *evidence) recordBlame(code int) {
	e.locked(func() {
		h := e.codes[code]
		if !h.precedent() {
			h.blames = 0
		}
		h.blames++
		h.blamedAt, h.repeats = time.Now(), h.repeats/2
		e.codes[code] = h
	})
}

func (e *evidence) recordPass(f failure) {
	h := e.history(f.code)
	if f.at.After(h.failedAt) {
		h.failedAt = f.at
	}
	repeats := max(h.repeats, min(minFlakyRepeats+4*f.count, maxFlakyRepeats))
	e.locked(func() { e.codes[f.code] = codeHistory{passedAt: time.Now(), failedAt: h.failedAt, repeats: repeats} })
}

func (e *evidence) recordDelivery(by attempt) {
	e.locked(func() {
		if e.failedProbes >= outageProbes {
			e.recoveredAt = time.Now()
		}
		e.proven, e.last, e.failedProbes = true, max(e.last, by), 0
	})
}

func (e *evidence) recordFailedProbe() { e.locked(func() { e.failedProbes++ }) }

func (l *Ledger) evidence(p proof) *evidence {
	known, ok := l.proofs.Load(p)
	if !ok {
		known, _ = l.proofs.LoadOrStore(p, &evidence{codes: map[int]codeHistory{}})
	}
	e, _ := known.(*evidence)
	return e
}

// restoreProof shares the proof of a loaded or inherited note with the other sources of its topic.
func (l *Ledger) restoreProof(n *Note) {
	if n.Proven != 0 {
		l.evidence(proof{n.Source.Topic, n.Proven}).recordDelivery(0)
	}
}

// UseSettings names the settings that can make the receiver refuse all messages. A driver that returns a SuspectError
// or a ClosedError must call it before the first batch.
func (c *Core) UseSettings(settings ...string) { c.settings = fmt.Sprintf("%q", settings) }

// proof has only 16 bits of the checksum, so that a saved note cannot confirm a guessed password.
func (t *Transfer) proof() proof {
	return proof{t.Source.Topic, 1 + int64(crc32.ChecksumIEEE([]byte(t.core.settings+t.Topic+t.Transform))>>16)}
}

func (t *Transfer) evidence() *evidence { return t.core.ledger.evidence(t.proof()) }

// ofAllTopics can only speak for a message. It guards the verdicts that lack a second witness, because the first may have passed
// between two outages.
func (t *Transfer) ofAllTopics() *evidence { return t.core.ledger.evidence(proof{}) }

func (t *Transfer) recordPass(f failure) {
	t.evidence().recordPass(f)
	t.ofAllTopics().recordPass(f)
}

// prove records that the receiver has stored a message in an attempt, which is zero if unknown.
func (t *Transfer) prove(by attempt) {
	if t.core.settings != "" {
		p := t.proof()
		t.State.Proven = p.settings
		t.core.ledger.evidence(p).recordDelivery(by)
		t.ofAllTopics().recordDelivery(by)
	}
}

// proveInherited makes up for the proof that notes of earlier releases lack. Notes that were handed over from RocketMQ say
// nothing of these settings.
func (t *Transfer) proveInherited() {
	if st := t.State; st.Proven == 0 && st.Acked > st.First && st.Target.BrokerName == "" {
		t.prove(0)
	}
}

// certain reports whether a refusal needs no experiment.
func (t *Transfer) certain(e *SuspectError) bool {
	return e.Definite && t.hasDeadLetters() || e.Exact && (t.State.Proven == t.proof().settings || t.evidence().delivered().proven)
}

// hasDeadLetters reports whether the messages have been blamed before, so that they need no witness.
func (t *Transfer) hasDeadLetters() bool { return !t.Source.Spooled() && !t.Unrefused }

// recordStored takes note of the messages that a request has stored. The first accepted of its slots are in order.
func (t *Transfer) recordStored(r *request, accepted int) {
	found := false
	for i := range r.slots {
		slot := &r.slots[i]
		witness := slot.Stored() || slot.Partial && i > accepted
		if !witness || slot.Remembered {
			continue
		}
		found = true
		if i >= accepted && r.caps.Probes {
			s := t.State.searching()
			s.storedTo, s.itemized = max(s.storedTo, slot.Offset+1), s.itemized || !t.Probe || slot.Partial
			s.cover = cover{s.storedTo, t.attempt, time.Now()}
			if t.Probe || r.caps.Series == nil {
				s.nearGood = max(s.nearGood, slot.Offset+1)
			}
		}
		if t.State.search != nil && slot.Stored() {
			t.exonerate(slot.Offset)
		}
	}
	if found {
		t.prove(t.attempt)
		t.core.refusingSince.Store(nil)
	}
}

// exonerate records that a stored message was not the cause of its refusals, if it had any.
func (t *Transfer) exonerate(offset int64) {
	s := t.State.search
	if offset+1 == s.delayed.to {
		t.core.throttled.Store(new(time.Now()))
	}
	if s.trials.offset == offset && s.trials.closes > 0 {
		t.core.series.Store(nil)
		t.recordPass(failure{code: codeClosed, count: s.trials.closes, at: time.Now()})
	}
	if f, ok := s.failed[offset]; ok {
		t.recordPass(f)
		delete(s.failed, offset)
		if t.Probe {
			s.renewCandidates()
		}
	}
}
