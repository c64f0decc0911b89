package lanes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bodyBytes is the size of all test messages, on the wire too.
const bodyBytes = 200

// A site is a Set on a real spool with real dead letters, in virtual time. It stands in for the
// streams itself. Each topic has one queue and is a stream of its own.
type site struct {
	*Set
	t        *testing.T
	dir      string
	fs       segment.FS
	settings Settings
	policies map[string]streams.Policy
	inForce  map[string]streams.Policy     // since the last start
	gaveUp   func(m *message.Message) bool // may be nil
	queue    int32                         // that put and accept use
	reading  func(reader) reader
	segment  int  // bytes; a message may have a quarter
	unpacked bool // each queue has its own files
	clock    *clock.Clock
	brokerID string
	core     *far
	letters  *deadletters.Store
	stop     func()
	away     bool // in offline

	mu      sync.Mutex
	gaps    []streams.Gap
	lostErr error
	floor   int64
	acked   int64
}

// simulate gives f a site that is not started yet, with one rule for all topics to "core".
func simulate(t *testing.T, f func(t *testing.T, s *site)) {
	fixture.Bubble(t, func(t *testing.T) {
		s := &site{t: t, dir: t.TempDir(), fs: hasty{segment.OS()}, segment: 256 << 10, policies: map[string]streams.Policy{}, stop: func() {},
			settings: Settings{[]lanerule.Rule{{Topics: []string{"*"}, Upstream: "core"}}, map[string]Upstream{}}}
		s.core = s.add("core")
		defer func() { s.stop() }()
		f(t, s)
	})
}

func (s *site) add(name string) *far {
	f := newFar(s.t)
	s.settings.Upstreams[name] = Upstream{Name: name, Sender: f, FreshShare: 0.3, Backoff: forward.Backoff{Random: func() float64 { return 0.5 }}}
	return f
}

func (s *site) tune(change func(core *Upstream)) {
	u := s.settings.Upstreams["core"]
	change(&u)
	s.settings.Upstreams["core"] = u
}

func (s *site) limit(p Profile) {
	s.tune(func(u *Upstream) { u.Profiles = map[string]Profile{DefaultProfile: p, "free": {}} })
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) start() {
	sp, err := spool.Open(spool.Options{Dir: s.dir, FS: s.fs, SegmentBytes: int64(s.segment), MaxMessageBytes: s.segment / 4,
		KeepUnread: true, PackQueues: !s.unpacked, MaxAge: time.Hour, Clock: s.clock})
	s.must(err)
	log := slog.New(slog.DiscardHandler)
	s.inForce = maps.Clone(s.policies)
	s.letters, err = deadletters.Open(deadletters.Options{Dir: filepath.Join(s.dir, "letters"), FS: s.fs, Logger: log, Cursors: sp.Cursors,
		Send: func(ctx context.Context, to string, b []message.Message, kind deadletters.Attempt) (int, error) {
			return s.Resend(ctx, to, b, kind)
		},
		Late:       func(deadletters.Loss) {},
		MayRetry:   func(string, time.Time) bool { return false },
		Lost:       func(context.Context, deadletters.Loss) error { return nil },
		Expendable: func(string) bool { return false }})
	s.must(err)
	o := Options{Settings: s.settings, Dir: filepath.Join(s.dir, "lanes"), FS: s.fs, Logger: log, Streams: s, Letters: s.letters, Edge: new(ledgers), Host: quietHost{}}
	if s.brokerID != "" {
		o.Broker = &Broker{
			ID:           s.brokerID,
			WaitingEdges: func(string) []string { return nil },
			Period:       func(*spool.Queue, int64, int64) (first, last time.Time) { return first, last },
		}
	}
	s.Set, err = New(o, sp)
	s.must(err)
	if s.reading != nil {
		s.read = s.reading(s.read)
	}
	store, letters, lanes := s.running(sp.Run), s.running(s.letters.Run), s.running(s.Run)
	s.stop = sync.OnceFunc(func() { letters(); lanes(); store() })
	synctest.Wait()
}

func (s *site) running(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		if err := run(ctx); err != nil {
			s.t.Error(err)
		}
	})
	return func() { cancel(); group.Wait() }
}

func (s *site) reload() {
	s.t.Helper()
	s.must(s.Check(s.settings))
	s.Apply(s.settings)
	synctest.Wait()
}

// put stores n messages with a key, and further properties as names and values.
func (s *site) put(topic, key string, n int, properties ...string) {
	if s.away && n > 1 { // the outage is known before there is a backlog, whoever runs first
		s.put(topic, key, 1, properties...)
		pass(50 * time.Millisecond)
		n--
	}
	s.accept(topic, key, n, properties...)
	synctest.Wait()
}

// accept is put without the wait for the forwarders.
func (s *site) accept(topic, key string, n int, properties ...string) {
	m := message.Message{Topic: topic, Body: make([]byte, bodyBytes), BornTimestamp: time.Now().UnixMilli()}
	for pair := range slices.Chunk(append(properties, "k", key), 2) {
		m.SetProperty(pair[0], pair[1])
	}
	for ; n > 0; n -= 200 {
		var b spool.Batch
		for range min(n, 200) {
			_, err := b.Add(s.spool.Queue(topic, s.queue), &m)
			s.must(err)
		}
		s.must(s.spool.Append(&b))
		s.must(s.spool.WaitDurable(s.t.Context(), b.End()))
	}
}

// putKeys stores one message for each of the keys prefix0 to prefixN-1, all at once.
func (s *site) putKeys(topic, prefix string, n int) {
	for keys := range slices.Chunk(numberedKeys(prefix, n), 200) {
		var b spool.Batch
		for _, key := range keys {
			m := message.Message{Topic: topic, Body: make([]byte, bodyBytes), BornTimestamp: time.Now().UnixMilli()}
			m.SetProperty("k", key)
			_, err := b.Add(s.spool.Queue(topic, s.queue), &m)
			s.must(err)
		}
		s.must(s.spool.Append(&b))
		s.must(s.spool.WaitDurable(s.t.Context(), b.End()))
	}
	synctest.Wait()
}

func numberedKeys(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// offline runs f during a short outage, and returns when that has just ended.
func (s *site) offline(f func()) {
	s.core.behave(refusing)
	s.away = true
	f()
	s.away = false
	pass(5 * time.Second)
	s.core.behave(nil)
	s.plan.Load().schedulers["core"].retryNow()
	pass(time.Second)
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s *site) drained() {
	s.t.Helper()
	for range 3600 {
		if pass(time.Second); !slices.ContainsFunc(s.Status().Lanes, func(l LaneStatus) bool { return l.Backlog > 0 }) {
			return
		}
	}
	s.t.Fatalf("not drained: %+v", s.Status())
}

func (s *site) lane(topic string) LaneStatus {
	all := s.Status().Lanes
	return all[slices.IndexFunc(all, func(l LaneStatus) bool { return l.Topic == topic && l.Upstream == "core" })]
}

func (s *site) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) Policy(topic string) *streams.Policy {
	p := s.inForce[topic].WithDefaults(1 << 30)
	p.Name = topic
	p.OrderingKey = "k"
	return &p
}

func (s *site) GaveUp(_ string, m *message.Message) bool { return s.gaveUp != nil && s.gaveUp(m) }

func (*site) Age(int64) clock.Age                                   { return clock.Age{} }
func (*site) Dropped() (int64, time.Time)                           { return 0, time.Time{} }
func (*site) Undecided(*spool.Queue, int64) bool                    { return false }
func (*site) Revivals() <-chan struct{}                             { return nil }
func (*site) Revived(*spool.Queue) []streams.Suspension             { return nil }
func (*site) SettleRevived(*spool.Queue, streams.Suspension, int64) {}

// ledgers is an Edge whose delivery state is in memory.
type ledgers struct{ byUpstream sync.Map }

func (l *ledgers) Ledger(upstream string) *forward.Ledger {
	fresh := forward.NewLedger(forward.LedgerOptions{Edge: "edge", Epoch: "epoch", Upstream: upstream, Logger: slog.New(slog.DiscardHandler)})
	found, _ := l.byUpstream.LoadOrStore(upstream, fresh)
	return found.(*forward.Ledger)
}

func (*ledgers) CopyAt(int64) uint64 { return 0 }

// quietHost has no producers and no problems.
type quietHost struct{}

func (quietHost) Accepted() int64           { return 0 }
func (quietHost) HasTopic(string) bool      { return true }
func (quietHost) Delayed() map[string]int64 { return nil }
func (quietHost) Report() Report            { return Report{} }

func (s *site) Floor(*spool.Queue) (at int64) {
	s.locked(func() { at = s.floor })
	return at
}

func (s *site) Passed(*spool.Queue) {}

func (s *site) Acknowledged(_ string, _ *spool.Queue, from, to int64) {
	s.locked(func() { s.acked += to - from })
}

func (s *site) Lost(_ context.Context, g streams.Gap) (err error) {
	s.locked(func() {
		if err = s.lostErr; err == nil {
			s.gaps = append(s.gaps, g)
		}
	})
	return err
}

func (s *site) Backlog(q *spool.Queue, from int64) (int64, int64, time.Duration) {
	return q.Max() - from, (q.Max() - from) * bodyBytes, 0
}

func (s *site) lost(cause streams.Cause) (n int) {
	s.locked(func() {
		for _, g := range s.gaps {
			if g.Cause == cause {
				n += int(g.Count)
			}
		}
	})
	return n
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func within[T int | int64 | time.Duration](t *testing.T, what string, got, low, high T) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s: %v, want %v to %v", what, got, low, high)
	}
}

// hasty is a roomy file system that does not wait for the disk.
type hasty struct{ segment.FS }

type hastyFile struct{ segment.File }

func hurried(f segment.File, err error) (segment.File, error) { return hastyFile{f}, err }

func (h hasty) Create(name string) (segment.File, error) { return hurried(h.FS.Create(name)) }
func (h hasty) Open(name string) (segment.File, error)   { return hurried(h.FS.Open(name)) }
func (hasty) SyncDir(string) error                       { return nil }
func (hasty) Space(string) (int64, int64, error)         { return 1 << 40, 1 << 40, nil }
func (hastyFile) Sync() error                            { return nil }

var (
	errRefused = fmt.Errorf("%w: %w", forward.ErrUnavailable, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED})
	errSilence = errors.New("the sender says nothing until it is cut off")
)

// A behaviour says how many messages of a batch are stored, and how many of them acknowledged.
type behaviour func(b forward.Batch) (stored, accepted int, err error)

func refusing(forward.Batch) (int, int, error) { return 0, 0, errRefused }
func silent(forward.Batch) (int, int, error)   { return 0, 0, errSilence }
func taking(b forward.Batch) (int, int, error) { return len(b.Messages), len(b.Messages), nil }

// far is an upstream behind a shared pipe. Like our broker it drops what is not beyond the last
// message of its track, so that a lane that breaks the contract loses messages.
type far struct {
	t         *testing.T
	bandwidth int // bytes per second; 0: any
	forgetful bool
	lockstep  forwardtest.Lockstep

	mu       sync.Mutex
	does     behaviour
	free     time.Time // when the pipe is
	next     map[forward.Source]int64
	tracks   map[place]int
	arrivals []arrival
	tally
}

type tally struct {
	attempts, stored, runs int
	wire                   uint64
	resets                 string
}

type place struct {
	topic  string
	offset int64
}

type arrival struct {
	place
	key, properties string
	track           int
	age             time.Duration
}

func newFar(t *testing.T) *far {
	return &far{t: t, next: map[forward.Source]int64{}, tracks: map[place]int{}}
}

func (f *far) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *far) behave(b behaviour) { f.locked(func() { f.does = b }) }

func (f *far) seen() (t tally) {
	f.locked(func() { t = f.tally })
	return t
}

func (f *far) Run(ctx context.Context) error {
	f.locked(func() { f.runs++ })
	<-ctx.Done()
	f.locked(func() { f.runs-- })
	return nil
}

func (f *far) Reset(r forward.Remedy)     { f.locked(func() { f.resets += fmt.Sprint(int(r)) }) }
func (f *far) Features() forward.Features { return forward.Features{} }
func (f *far) Stats() forward.Stats       { return forward.Stats{WireBytes: f.seen().wire} }

func (f *far) Start(ctx context.Context, b forward.Batch) forward.Pending {
	return f.lockstep.Start(ctx, b, f.send)
}

func (f *far) send(ctx context.Context, b forward.Batch) (int, error) {
	accepted, takes, err := f.take(b)
	if errors.Is(err, errSilence) {
		takes = wake.Forever
	}
	wake.Sleep(ctx, takes)
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	return accepted, err
}

func (f *far) take(b forward.Batch) (accepted int, takes time.Duration, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stored, accepted, err := taking(b)
	if f.does != nil {
		stored, accepted, err = f.does(b)
	}
	f.attempts++
	f.wire += uint64(stored * bodyBytes)
	if f.free = later(f.free, time.Now()); f.bandwidth > 0 {
		f.free = f.free.Add(time.Duration(stored*bodyBytes) * time.Second / time.Duration(f.bandwidth))
	}
	for i, m := range b.Messages {
		at, lands := place{b.Topic, m.QueueOffset}, i < stored && m.QueueOffset >= f.next[b.Source]
		if lands {
			f.next[b.Source] = m.QueueOffset + 1
			f.stored++
		}
		if f.forgetful {
			continue
		}
		if track, ok := f.tracks[at]; ok && track != b.Source.Track {
			f.t.Errorf("%v has changed from track %d to %d", at, track, b.Source.Track)
		}
		f.tracks[at] = b.Source.Track
		if key, _ := m.Property("k"); lands {
			f.arrivals = append(f.arrivals, arrival{at, key, string(m.Properties), b.Source.Track, f.free.Sub(time.UnixMilli(m.BornTimestamp))})
		}
	}
	return accepted, time.Until(f.free) + 20*time.Millisecond, err
}

// of lists what has arrived of a topic, with one of the keys if there are any.
func (f *far) of(topic string, keys ...string) (all []arrival) {
	f.locked(func() { all = slices.Clone(f.arrivals) })
	return slices.DeleteFunc(all, func(a arrival) bool { return a.topic != topic || keys != nil && !slices.Contains(keys, a.key) })
}

func oldest(all []arrival) (age time.Duration) {
	for _, a := range all {
		age = max(age, a.age)
	}
	return age
}

func wantKeysInOrder(t *testing.T, all []arrival) {
	t.Helper()
	last := map[string]int64{}
	for _, a := range all {
		if before, ok := last[a.key]; ok && a.offset <= before {
			t.Fatalf("%s, key %s: offset %d came after %d", a.topic, a.key, a.offset, before)
		}
		last[a.key] = a.offset
	}
}
