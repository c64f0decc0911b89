package unread

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

const (
	// A store that is short of space is measured every shortInterval, and another every quietInterval.
	shortInterval = time.Second
	quietInterval = 5 * time.Second
	// restFactor times the duration of a measurement passes before Run takes the next.
	restFactor = 50
	// MeasuresPerStore makes a fleet that fills a small store within an interval cause further measurements.
	MeasuresPerStore = 32
)

// Options configure a Watch. All are required.
type Options struct {
	Spool  *spool.Spool
	Broker string
	// Holds returns what is kept for consumer groups and for topics without a reader. It must not wait.
	Holds func() []Hold
	// Prepare is called before each of Run's measurements, and may read messages.
	Prepare func()
	// Flags returns the flags that direct a command at this store, each after a space, or "" if no command can reach it.
	Flags func() string
}

// A Watch follows the unread messages of one store. It is safe for concurrent use.
type Watch struct {
	o Options

	measuring longlock.Mutex
	meter     meter // guarded by measuring
	latest    atomic.Pointer[measurement]
	rejecting atomic.Bool // an edge has been rejected since the last measurement that made none wait
}

// A measurement is what was unread at one time. It is not changed.
type measurement struct {
	end      int64 // of the log
	capacity int64 // 0 if unknown
	total    int64
	rows     []row             // those to report, the largest first
	waiting  map[string]Holder // the topics that edges have to keep, with the largest holder of each
}

// A row is what one holder keeps of one topic.
type row struct {
	Holder
	topic  string
	bytes  int64
	age    time.Duration // of the oldest message
	atRisk bool          // space is short, and this is a main cause
}

// New returns a Watch that has measured nothing yet.
func New(o Options) *Watch {
	w := &Watch{o: o, meter: meter{spool: o.Spool}}
	w.latest.Store(&measurement{capacity: o.Spool.Capacity()})
	return w
}

// Run measures until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	ticker := w.o.Spool.Activity().NewTicker(shortInterval)
	defer ticker.Stop()
	var measured time.Time
	for {
		began := time.Now()
		w.o.Prepare()
		if m := w.latest.Load(); m.isShort() || w.hasGrown(m) || time.Since(measured) >= quietInterval {
			w.measure()
			measured = began
		}
		if len(w.latest.Load().waiting) > 0 {
			w.o.Spool.Activity().Note() // a reader's commit appends nothing, and must end the wait soon
		}
		if rest := restFactor * time.Since(began); rest > shortInterval {
			wake.Sleep(ctx, min(rest, time.Minute))
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.Next():
		}
	}
}

// Admit returns the response for an edge that has to keep the messages of a topic, or nil.
func (w *Watch) Admit(topic string) error {
	if !w.o.Spool.IsCore() || !w.o.Spool.KeepsUnread() {
		return nil
	}
	if w.hasGrown(w.latest.Load()) {
		w.measure()
	}
	m := w.latest.Load()
	holder, waits := m.waiting[topic]
	if !waits {
		return LimitUndispatched(w.o.Spool, w.o.Broker, m.total)
	}
	w.rejecting.Store(true)
	// Every release retries after this code. A pause in the response would make edges hold back their other topics too.
	return errcode.Errorf(protocol.ServiceNotAvailable, errcode.ShortOfSpace,
		"broker %s is short of space, and accepts no more of %s until %s", w.o.Broker, topic, holder.remedy())
}

// LimitUndispatched returns the response for an edge while too many messages are in no queue yet, and so in no
// measurement, or else nil. While a flush or the dispatcher stalls, the requests in flight could fill a small store.
// kept is the bytes that the last measurement has found.
func LimitUndispatched(store *spool.Spool, broker string, kept int64) error {
	capacity := store.Capacity()
	if capacity == 0 || store.RecordBytes(store.Dispatched(), store.End()) <= undispatchedBytes(capacity, kept) {
		return nil
	}
	return protocol.Busy("broker %s is still storing earlier messages; try again in a second", broker)
}

func (w *Watch) hasGrown(m *measurement) bool {
	return m.capacity > 0 && w.o.Spool.End()-m.end > m.capacity/MeasuresPerStore
}

func (m *measurement) isShort() bool { return m.capacity > 0 && m.total > warningBytes(m.capacity) }

// measure replaces the latest measurement, unless another call does so meanwhile.
func (w *Watch) measure() {
	before := w.latest.Load()
	w.measuring.Lock()
	defer w.measuring.Unlock()
	if w.latest.Load() != before {
		return
	}
	store := w.o.Spool
	m := &measurement{end: store.End(), capacity: store.Capacity()}
	maxAge := store.Retention().MaxAge
	mayBeShort := m.capacity > 0 && store.StoredBytes() > warningBytes(m.capacity)
	if store.KeepsUnread() && (mayBeShort || store.Age(0) >= maxAge) {
		rows, byTopic := w.weigh()
		m.judge(rows, byTopic, maxAge, store.IsCore(), len(before.waiting) > 0)
	}
	if len(m.waiting) == 0 {
		w.rejecting.Store(false)
	}
	w.latest.Store(m)
}

// holds returns those that keep a message, by ascending offset. An edge has its own reports on the backlogs of routes.
func (w *Watch) holds() []Hold {
	all := w.o.Holds()
	if w.o.Spool.IsCore() {
		queues, _ := w.o.Spool.QueuesAfter(0)
		for _, q := range queues {
			for _, c := range q.Cursors() {
				all = append(all, Hold{Holder: Holder{Route, c.Name()}, Queue: q, From: c.Offset()})
			}
		}
	}
	for i := range all {
		all[i].From = max(all[i].From, all[i].Queue.Min())
	}
	all = slices.DeleteFunc(all, func(h Hold) bool { return h.From >= h.Queue.DispatchedMax() })
	slices.SortFunc(all, func(a, b Hold) int { return cmp.Compare(a.From, b.From) })
	return all
}

// weigh returns what each holder keeps, and the bytes of each topic that any of them does. The caller holds measuring.
func (w *Watch) weigh() (rows []row, byTopic map[string]int64) {
	type rowKey struct {
		Holder
		topic string
	}
	// Of a queue, only the part between two holders is measured for each, so many holders cost no more than one.
	type tail struct{ from, bytes int64 }
	tails, index := map[*spool.Queue]tail{}, map[rowKey]int{}
	byTopic = map[string]int64{}
	w.meter.next()
	for _, h := range w.holds() {
		q := h.Queue
		t, seen := tails[q]
		if seen {
			t.bytes -= w.meter.bytes(q, t.from, h.From)
		} else {
			t.bytes = w.meter.bytes(q, h.From, q.DispatchedMax())
			byTopic[q.Topic()] += t.bytes
		}
		tails[q] = tail{h.From, t.bytes}

		key := rowKey{h.Holder, q.Topic()}
		if _, known := index[key]; !known {
			index[key] = len(rows)
			rows = append(rows, row{Holder: h.Holder, topic: q.Topic()})
		}
		r := &rows[index[key]]
		r.bytes += max(t.bytes, 0)
		if _, logOffset, err := w.o.Spool.Measure(q, h.From, h.From+1); err == nil {
			r.age = max(r.age, w.o.Spool.Age(logOffset))
		}
	}
	return rows, byTopic
}

// judge decides which rows are reported, and at a core which topics wait.
func (m *measurement) judge(rows []row, byTopic map[string]int64, maxAge time.Duration, isCore, wasWaiting bool) {
	for _, bytes := range byTopic {
		m.total += bytes
	}
	var topics map[string]bool
	if m.isShort() {
		topics = largest(byTopic)
	}
	if isCore && m.isShort() && m.total >= waitingBytes(m.capacity, wasWaiting) {
		m.waiting = map[string]Holder{}
	}
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.topic, b.topic), cmp.Compare(a.Name, b.Name))
	})
	named := map[string]bool{}
	for _, r := range rows {
		// A reader that is only a little behind in a large topic is not at fault.
		r.atRisk = topics[r.topic] && (!named[r.topic] || r.bytes >= byTopic[r.topic]/2)
		if r.atRisk && !named[r.topic] && m.waiting != nil {
			m.waiting[r.topic] = r.Holder
		}
		named[r.topic] = true
		if r.atRisk || r.age >= maxAge && r.Kind != Route { // a route that does not move has its own problem
			m.rows = append(m.rows, r)
		}
	}
}
