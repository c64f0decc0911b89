// Package ledger records what the soak has sent and what each site has stored, and checks the one against the other.
package ledger

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// An ID identifies a message. IDs rise in the order of sending.
type ID int

// A Message is what a producer is about to send.
type Message struct {
	Flow  string
	From  string   // the site that accepts it
	To    []string // the sites that must store it, and the only ones that may
	Key   string   // messages with one key are sent one at a time, and must stay in order; empty: no order
	Sent  time.Time
	Delay time.Duration
}

func (m Message) due() time.Time { return m.Sent.Add(m.Delay) }

// A Queue is one queue of a site.
type Queue struct {
	Topic  string
	Number int32
}

// Offsets holds an offset for each queue.
type Offsets map[Queue]int64

// A Record is a copy of a message that a consumer has read.
type Record struct {
	ID     ID
	Site   string
	Queue  Queue
	Offset int64
	Stored time.Time
}

type entry struct {
	Message
	id           ID
	acknowledged bool
	mayRepeat    bool
	finished     bool     // by the work queue
	excused      []string // the sites that need not store it
	records      []Record
	readAt       []string // the sites whose consumer has read it, even from a disk that is gone
}

// TimeFormat is the format of times in findings.
const TimeFormat = "15:04:05.000"

func (e *entry) String() string {
	text := fmt.Sprintf("message %d (%s from %s to %v, key %q, sent %s, delay %v, acknowledged: %t)",
		e.id, e.Flow, e.From, e.To, e.Key, e.Sent.Format(TimeFormat), e.Delay, e.acknowledged)
	for _, r := range e.records {
		text += fmt.Sprintf("; %s %s/%d@%d %s", r.Site, r.Queue.Topic, r.Queue.Number, r.Offset, r.Stored.Format(TimeFormat))
	}
	return text
}

func (e *entry) storedAt(site string) bool {
	return slices.ContainsFunc(e.records, func(r Record) bool { return r.Site == site })
}

// excuse frees a site from storing the message, unless it has.
func (e *entry) excuse(site string) {
	if !e.storedAt(site) && !slices.Contains(e.excused, site) {
		e.excused = append(e.excused, site)
	}
}

// A Ledger is safe for concurrent use. Its zero value is empty.
type Ledger struct {
	mu      sync.Mutex
	entries []*entry // by ID
	records []Record // in the order of reading
	waivers []*Waiver
}

// Send records a message before its first attempt.
func (l *Ledger) Send(m Message) ID {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := ID(len(l.entries))
	l.entries = append(l.entries, &entry{Message: m, id: id})
	return id
}

// Acknowledge records that a message was acknowledged.
func (l *Ledger) Acknowledge(id ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries[id].acknowledged = true
}

// Store records a copy, and fails if no such message was sent. Call it once for each offset of a queue, in order.
func (l *Ledger) Store(r Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.ID < 0 || int(r.ID) >= len(l.entries) {
		return fmt.Errorf("stored, but never sent: %+v", r)
	}
	e := l.entries[r.ID]
	e.records, e.readAt = append(e.records, r), append(e.readAt, r.Site)
	l.records = append(l.records, r)
	return nil
}

// Finish records that the work queue is done with a message, and fails if no such message was sent.
func (l *Ledger) Finish(id ID) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id < 0 || int(id) >= len(l.entries) {
		return fmt.Errorf("message %d is finished, but was never sent", id)
	}
	l.entries[id].finished = true
	return nil
}

// Acknowledged returns the number of acknowledged messages of each flow.
func (l *Ledger) Acknowledged() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := map[string]int{}
	for _, e := range l.entries {
		if e.acknowledged {
			counts[e.Flow]++
		}
	}
	return counts
}

// A Fate is what has happened to a message at one site.
type Fate struct {
	Due       time.Time
	Addressed bool
	Read      bool // the site's consumer has had it
	Stored    bool // it had it from the site's present disk
	Excused   bool // a lost disk or a reported gap explains its absence
}

// FateAt returns the fate of a message, which is zero if that was never sent.
func (l *Ledger) FateAt(site string, id ID) Fate {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id < 0 || int(id) >= len(l.entries) {
		return Fate{}
	}
	e := l.entries[id]
	return Fate{e.due(), slices.Contains(e.To, site), slices.Contains(e.readAt, site), e.storedAt(site), slices.Contains(e.excused, site)}
}
