package forward

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// The offsets of a log only rise, so one that ends before an acknowledged offset has lost its tail. A loss stays
// hidden if other producers have filled the log up to that offset again.

// A LogID identifies a RocketMQ queue or a Kafka partition, whose offsets can be compared with each other.
type LogID struct {
	Queue       protocol.MessageQueue // without a broker for a partition
	Destination uint32                // hash of the cluster, and for RocketMQ of the queue
	Server      uint32                // hash of a sidecar's address; 0 where replicas share their offsets
}

// A Contact is the driver's record of where and when a server has stated the end of a log. A zero field is unknown.
type Contact struct {
	Addr       string
	Epoch      uint64 // names a time without a restart; tails outlive a driver, so no other may use the number
	Connection uint64 // that carried the request
	Moved      bool   // the server lacked the topic
}

// A LogEnd is a server's statement about a log.
type LogEnd struct {
	End int64
	// Refilled is how many of the messages before End are known to be newer than the last acknowledged one.
	Refilled int64
	Contact
}

// A Tail is what is known about the end of a log.
type Tail struct {
	End       int64     // offset after the last acknowledged message of any source
	AckedAt   time.Time // when that message was acknowledged
	AskedAt   time.Time // when the server was last asked for the end
	CheckedAt time.Time // when it last stated it
	Contact

	unanswered int64    // messages with an unknown outcome since AckedAt
	recent     []extent // of a partition's last acknowledged records, since the last cut
	lastCut    *cut
	sources    []Source
}

// An extent is the offsets [from, to) of a log.
type extent struct{ from, to int64 }

// A cut says that a log may have lost the messages from one of its offsets on.
type cut struct {
	log  LogID
	from int64
}

// Tails is the table of log ends. Several sources can share a log, and whoever finds a loss cannot lock them, so it
// leaves them a cut. It is safe for concurrent use, and mu is a leaf lock.
type Tails struct {
	countSettled atomic.Pointer[func(Source, int64, int64, func(*message.Message) bool) int64] // see Ledger.UseCount
	wake         wake.Signal                                                                   // notifies keepPositions of a cut
	losses       atomic.Uint64

	mu         sync.Mutex
	tails      map[LogID]*Tail
	cuts       map[Source][]cut
	partitions map[Source]*partitionPositions
	unsaved    map[Source]bool // a crash would forget a cut of theirs
	cutAt      time.Time       // of the last cut
}

func (t *Tails) init() {
	t.wake, t.tails, t.cuts, t.partitions = wake.NewSignal(), map[LogID]*Tail{}, map[Source][]cut{}, map[Source]*partitionPositions{}
	t.unsaved = map[Source]bool{}
}

// Losses counts the losses that have been found in any log.
func (t *Tails) Losses() uint64 { return t.losses.Load() }

// update calls change with mu held, if the log has a tail.
func (t *Tails) update(log LogID, change func(*Tail)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tail := t.tails[log]; tail != nil {
		change(tail)
	}
}

// Get returns a copy of the tail of a log, or the zero value.
func (t *Tails) Get(log LogID) (tail Tail) {
	t.update(log, func(current *Tail) { tail = *current })
	return tail
}

// Select returns the chosen logs that have acknowledged messages, the least recently asked first.
func (t *Tails) Select(chosen func(LogID, *Tail) bool) (logs []LogID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for log, tail := range t.tails {
		if tail.End > 0 && chosen(log, tail) {
			logs = append(logs, log)
		}
	}
	slices.SortFunc(logs, func(a, b LogID) int { return t.tails[a].AskedAt.Compare(t.tails[b].AskedAt) })
	return logs
}

// watch has a source told about the cuts of a log. It returns false for a new log if the table has limit logs.
func (t *Tails) watch(log LogID, source Source, limit int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tails[log] == nil {
		if len(t.tails) >= limit {
			return false
		}
		t.tails[log] = new(Tail)
	}
	if tail := t.tails[log]; !slices.Contains(tail.sources, source) {
		tail.sources = append(tail.sources, source)
	}
	return true
}

// restore raises a tail to an end that a note shows, and that no server has confirmed since.
func (t *Tails) restore(log LogID, end uint64, ackedAt time.Time, addr string) {
	t.update(log, func(tail *Tail) {
		if end := int64(min(end, math.MaxInt64)); end > tail.End {
			tail.End, tail.AckedAt, tail.Contact = end, ackedAt, Contact{Addr: addr}
		}
	})
}

// acknowledged records that a log has just stored messages up to end.
func (t *Tails) acknowledged(log LogID, end int64) {
	t.update(log, func(tail *Tail) { tail.End, tail.AckedAt, tail.unanswered = max(tail.End, end), time.Now(), 0 })
}

// claim records the offsets of acknowledged records, and reports whether the log has just given one of them to another record.
// Nothing else shows a loss between two requests that were in flight together.
func (t *Tails) claim(r Records) (taken bool) {
	t.update(r.Log, func(tail *Tail) {
		taken = slices.ContainsFunc(tail.recent, func(e extent) bool { return e.from < r.To && r.From < e.to })
		tail.recent = append(tail.recent, extent{r.From, r.To})
		tail.recent = tail.recent[max(len(tail.recent)-2*len(tail.sources), 0):]
	})
	return taken
}

// Unanswered records that a log may have more messages than it has acknowledged.
func (t *Tails) Unanswered(log LogID, messages int) {
	t.update(log, func(tail *Tail) {
		tail.unanswered += int64(messages)
		tail.Contact = Contact{Addr: tail.Addr}
	})
}

// Ask returns the tail of a log whose server is about to be asked.
func (t *Tails) Ask(log LogID) (before Tail) {
	t.update(log, func(tail *Tail) {
		tail.AskedAt = time.Now()
		before = *tail
	})
	return before
}

// Observe compares a server's statement with the tail from before the request, and reports whether it shows a loss.
// The offset at which a log has stored a request is such a statement too.
func (l *Ledger) Observe(log LogID, before *Tail, stated LogEnd) (lost bool) {
	t, lost := &l.tails, stated.End < before.End
	t.update(log, func(tail *Tail) {
		tail.CheckedAt, tail.Contact = time.Now(), stated.Contact
		// Messages that were stored since the loss hide where it begins.
		from := max(stated.End-max(stated.Refilled, tail.unanswered), 0)
		foundMeanwhile := tail.lastCut != before.lastCut && tail.lastCut.from <= from
		if !lost || foundMeanwhile {
			return
		}
		tail.End, tail.unanswered, tail.lastCut = stated.End, 0, &cut{log, from}
		t.losses.Add(1)
		t.cutAt, tail.recent = time.Now(), nil
		for _, source := range tail.sources {
			t.cuts[source] = append(t.cuts[source], *tail.lastCut)
			t.unsaved[source] = true
		}
		t.wake.Notify()
	})
	if lost {
		l.o.Logger.Warn("an upstream queue ends before messages that it has acknowledged",
			"topic", log.Queue.Topic, "broker", log.Queue.BrokerName, "queue", log.Queue.QueueID, "end", stated.End, "acknowledged", before.End)
	}
	return lost
}

// maxIntactChecks bounds a pass that finds no loss, so that many idle logs cost an unreliable link little.
const maxIntactChecks = 256

// CheckLogs reads the ends of logs now, before a request can hide their losses.
func (c *Core) CheckLogs(ctx context.Context, logs []LogID) error {
	r := c.newRound()
	c.checkLogs(ctx, r, logs, len(logs))
	if r.unconfirmed {
		c.AuditNow()
	}
	return r.err
}

func (c *Core) checkLogs(ctx context.Context, r *round, logs []LogID, limit int) {
	var lost atomic.Bool
	var answers atomic.Int64
	for _, log := range logs {
		if answers.Load() >= int64(limit) && !lost.Load() {
			break
		}
		r.ask(log.Queue.BrokerName+" "+c.ledger.tails.Get(log).Addr, func() error {
			before := c.ledger.tails.Ask(log)
			stated, err := c.questions.ReadEnd(ctx, log, &before)
			if err == nil && c.ledger.Observe(log, &before, stated) {
				lost.Store(true)
			}
			answers.Add(1)
			return err
		})
	}
	r.wait()
	r.unconfirmed = lost.Load()
}

// applyCuts records the losses that its cuts mean for the source. The messages before offset
// sent have reached the broker, so a resend repeats them.
func (s *State) applyCuts(sent int64) {
	s.cutAtShortEnd()
	t := &s.ledger.tails
	t.mu.Lock()
	cuts, partitions := t.cuts[s.Source], t.partitions[s.Source]
	delete(t.cuts, s.Source)
	t.mu.Unlock()
	s.cutQueues(cuts, sent)
	if partitions != nil {
		partitions.cut(cuts)
	}
	if len(cuts) > 0 && (partitions == nil || partitions.lostFrom == noLoss) {
		t.saved(s.Source)
	}
}

// saved records that the cuts which a source has applied are durable, or mean nothing for it.
func (t *Tails) saved(source Source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.cuts[source]) == 0 {
		delete(t.unsaved, source)
	}
}

// unsavedWithin reports whether a source has yet to save a cut, and the last one is more recent than d.
func (t *Tails) unsavedWithin(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unsaved) > 0 && time.Since(t.cutAt) < d
}

// applyIdleCuts applies the cuts of the sources that are not locked, and reports whether any remain.
func (l *Ledger) applyIdleCuts() (remain bool) {
	l.tails.mu.Lock()
	sources := slices.Collect(maps.Keys(l.tails.cuts))
	l.tails.mu.Unlock()
	for _, source := range sources {
		if s := l.lookup(source); s.tryLock() {
			s.applyCuts(0)
			s.unlock()
		} else {
			remain = true
		}
	}
	return remain
}
