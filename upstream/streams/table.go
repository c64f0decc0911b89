package streams

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Table.
type Options struct {
	Settings
	Spool *spool.Spool
	Dir   string // where the ledger and the timeline are kept
	// Readers names the cursors by which a topic is forwarded. It must not wait for a caller
	// of the Table.
	Readers func(topic string) []string
	// Delayed (may be nil) sums up the messages of matching topics that wait in the engine's timer.
	// It must not wait for the disk or for a caller of the Table.
	Delayed func(match func(topic string) bool) delay.Pending
	// BeforeDrop (may be nil) is called before the floors of queues rise. It must not wait for a caller of the Table.
	BeforeDrop func([]*spool.Queue)
	// Peers (may be nil) returns the settings of the other replicas, or that they are still awaited.
	// Policies then drop only what a majority would. It must not block.
	Peers  func() (peers []Settings, waiting bool)
	FS     segment.FS       // segment.OS
	Now    func() time.Time // the wall clock, which is only for show; time.Now
	Logger *slog.Logger
}

// An Engine is the broker whose Gate the Table is.
type Engine interface {
	PutReserved(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message) ([]broker.PutResult, error)
	Consumed(group string, q *spool.Queue, start int64) int64
}

// A Table is all streams of a sidecar, and its engine's broker.Gate. Its methods may be called
// concurrently.
type Table struct {
	o          Options
	spool      *spool.Spool
	log        *slog.Logger
	engine     Engine
	storeBytes int64
	maxBytes   int64 // of a stream that sets none
	layout     atomic.Pointer[layout]
	timeline   *residence
	wake       wake.Signal // of the keeper
	traffic    wake.Signal // like wake, for a round that can wait for up to roundEvery
	revivals   wake.Signal
	opened     time.Time
	expiredBy  atomic.Pointer[clock.Setting] // for which all lifetimes were last applied
	stopped    chan struct{}
	shedding   chan struct{} // a lock, before work, of who makes room in the store
	heard      atomic.Bool   // an upstream has acknowledged something since a gap was opened
	skips      pendingSkips

	work      sync.Mutex // held to give messages up, and to change the ledger or the layout
	ledger    *ledger
	retaining bool // a queue may have a suspendedCursor
	started   bool // the round of Attach is over, which must not wait for replicas to save the timeline

	fence     sync.RWMutex   // appends share it; the deletion of a topic has it alone
	comparing longlock.Mutex // after fence; guards the content of all references

	mu       sync.Mutex // guards what follows, and the figures of streams and accounts
	accounts map[*spool.Queue]*account
	list     []*account // the same; appended to or replaced, so a copy of the slice stays good
	trouble  error      // of the keeper's last round
}

// New loads what is kept in Dir. Attach has to follow before the spool runs.
func New(o Options) (*Table, error) {
	if err := o.Settings.Check(); err != nil {
		return nil, err
	}
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	stats := o.Spool.Stats()
	t := &Table{
		o: o, spool: o.Spool, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		storeBytes: cmp.Or(stats.MaxBytes, max(stats.DiskTotal, 1<<30)),
		accounts:   map[*spool.Queue]*account{}, wake: wake.NewSignal(), stopped: make(chan struct{}),
		shedding: make(chan struct{}, 1), traffic: wake.NewSignal(), revivals: wake.NewSignal(), opened: time.Now(), retaining: true,
	}
	t.maxBytes = t.storeBytes
	if o.Spool.Limits().Compresses { // it holds more than its size, and says when it is full
		t.maxBytes = deletion.Unlimited
	}
	var err error
	file := func(name string) *state.File {
		return state.NewPaddedFile(t.o.FS, filepath.Join(t.o.Dir, name), t.log, t.spool.UseBallast)
	}
	if t.ledger, err = openLedger(file(ledgerFile)); err != nil {
		return nil, err
	}
	if t.timeline, err = openResidence(file(timelineFile), t.spool, t.log); err != nil {
		return nil, err
	}
	t.restoreFloors()
	before := t.ledger.read()
	t.layout.Store(&layout{})
	t.install(before.Policies, before.Draining)
	t.noteLostBuffers()
	return t, nil
}

// Attach takes stock of the spool and puts the settings into force. From then on every message
// is held for its readers, and none whose time was over before the start is read.
func (t *Table) Attach(e Engine) error {
	t.engine = e
	for q := range t.spool.Queues() {
		if _, err := t.open(q); err != nil {
			return err
		}
	}
	t.Apply(t.o.Settings)
	t.round()
	return nil
}

// Follow takes in what was appended without passing the Table, which is then not its engine's Gate.
func (t *Table) Follow() {
	t.fence.RLock()
	defer t.fence.RUnlock()
	for q := range t.spool.Queues() {
		if len(q.Cursors()) == 0 {
			continue
		}
		if t.lookup(q) == nil {
			_, _ = t.open(q) // fails only if the spool is closed
		}
		if slices.ContainsFunc(q.Cursors(), func(c *spool.Cursor) bool { return c.Offset() < q.DispatchedMax() }) {
			t.traffic.Notify()
		}
	}
}

// Of returns the stream of a topic.
func (t *Table) Of(topic string) *Stream { return t.layout.Load().of(topic) }

// Policy returns that of a topic's stream.
func (t *Table) Policy(topic string) *Policy { return t.Of(topic).Policy() }

// Residence returns how long the record at a log offset has been in the spool, with the time off that the clock shows.
func (t *Table) Residence(logOffset int64) time.Duration { return t.timeline.Age(logOffset).Longest }

// Floor is the offset below which the messages of q are durably given up.
func (t *Table) Floor(q *spool.Queue) int64 { return t.ledger.read().floor(q).Offset }

// Passed tells that a cursor of q has moved, or was made or removed.
func (t *Table) Passed(q *spool.Queue) {
	if a := t.lookup(q); a != nil {
		_ = t.survey(a) // the keeper tries again, and reports
		t.mu.Lock()
		defer t.mu.Unlock()
		t.noteTrafficLocked(a.stream)
	}
}

// Backlog describes the messages of q from an offset on, with the residence time of the oldest.
// The bytes are exact for the reader that is furthest behind, and in proportion for others.
func (t *Table) Backlog(q *spool.Queue, from int64) (messages, bytes int64, oldest time.Duration) {
	from = max(from, q.Min())
	if messages = q.DispatchedMax() - from; messages <= 0 {
		return 0, 0, 0
	}
	size, first, err := t.spool.Measure(q, from, from+1)
	if err == nil {
		bytes, oldest = messages*size, t.Age(first).Apparent
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.accounts[q]; a != nil && a.held.messages > 0 {
		bytes = int64(math.Round(float64(a.held.bytes) / float64(a.held.messages) * float64(messages)))
	}
	return messages, bytes, oldest
}

// await waits for a signal for as long as is left, and says whether it is worth looking again.
func (t *Table) await(ctx context.Context, signal <-chan struct{}, left time.Duration) bool {
	if left <= 0 {
		return false
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-signal:
		return true
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-t.stopped:
	}
	return false
}

// A signal wakes all who wait for it, and costs nothing while nobody does. Guarded by Table.mu.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) raise() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
