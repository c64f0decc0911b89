package lanes

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A scheduler decides which batch goes to one upstream next, and how large it is.
type scheduler struct {
	name       string
	log        *slog.Logger
	quota      *ledger
	deliveries *forward.Ledger
	settings   atomic.Pointer[Upstream]
	sender     atomic.Pointer[sender]
	growing    atomic.Pointer[[]growingBacklog]
	tick       tick
	changed    wake.Signal // wakes run
	reviving   atomic.Bool // sendAllRevived runs
	replaying  atomic.Bool // replayAll runs
	running    bool        // guarded by Set.mu

	mu            sync.Mutex
	retired       bool
	suspended     bool // no permits are issued, because the sender is about to be replaced
	profile       string
	limits        Profile
	rate, share   bucket // share is the part of rate that is reserved for live data
	debts         debts
	window        forward.Window
	large         largeMessages
	cut           cutMessages
	compression   float64 // of the last batch; see entry
	live, backlog fairQueue
	paced         fairQueue // entries that wait for a release; see catchup.go
	releases      bucket    // in messages
	permits       map[*transmission]struct{}
	failureState
	throttle      condition // why entries were last held back
	throttleUntil time.Time
	counts        Counts
	linkBytes     int64 // that the Links of all its senders have counted

	// When live data last sent a request after look-ups, and its priority; see headStart. Guarded by mu.
	openedAt  time.Time
	openedFor int
}

// A sender is a forward.Sender for as long as a scheduler uses it.
type sender struct {
	forward.Sender
	forward.Features
	life    context.Context
	retire  context.CancelFunc
	running bool // guarded by Set.mu
	charges charges
	contact contact
	inquiry timeInquiry
}

func newSender(given forward.Sender) *sender {
	s := &sender{Sender: given}
	s.Features, s.charges = s.Sender.Features(), charges{wire: s.Stats().WireBytes, due: wake.NewSignal()}
	s.life, s.retire = context.WithCancel(context.Background())
	s.contact = contact{due: wake.NewSignal(), pending: s.Verify != nil}
	return s
}

func newScheduler(name string, quota *ledger, deliveries *forward.Ledger, log *slog.Logger) *scheduler {
	return &scheduler{
		name: name, log: log, quota: quota, deliveries: deliveries, changed: wake.NewSignal(),
		failureState: newFailureState(), permits: map[*transmission]struct{}{}, debts: debts{},
		live: fairQueue{clock: map[int]float64{}}, backlog: fairQueue{clock: map[int]float64{}},
		paced: fairQueue{clock: map[int]float64{}}, releases: bucket{rate: forward.BacklogRate},
	}
}

// keptWorkers is how many goroutines stay for further batches, because a new one must grow its stack.
const keptWorkers = 4

// run issues permits until ctx ends or the scheduler is retired, and then waits for their batches. prepare precedes the
// use of each permit, and its error becomes the result of the batch.
func (s *scheduler) run(ctx context.Context, prepare func(*transmission) error) {
	var batches sync.WaitGroup
	defer batches.Wait()
	next, workers := make(chan *transmission), 0
	defer close(next)
	for ctx.Err() == nil {
		s.mu.Lock()
		if s.retired {
			s.mu.Unlock()
			return
		}
		now := time.Now()
		untilRelease := s.releaseLocked(now)
		t, wait := s.nextLocked(now)
		if t != nil {
			t.ctx, t.cancel = context.WithCancel(t.sender.life)
		}
		s.mu.Unlock()
		if t == nil {
			wake.SleepOr(ctx, min(wait, untilRelease), s.changed)
			continue
		}
		select {
		case next <- t:
		default:
			stays := workers < keptWorkers
			workers = min(workers+1, keptWorkers)
			batches.Go(func() {
				for ; t != nil; t = <-next {
					t.unprepared = prepare(t)
					t.entry.client.use(ctx, t)
					t.release()
					if !stays {
						return
					}
				}
			})
		}
	}
}

// retire stops the scheduler and its sender.
func (s *scheduler) retire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired = true
	s.tick.setLinger(0)
	s.sender.Load().retire()
	s.changed.Notify()
}

func (s *scheduler) setSuspended(suspended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspended = suspended
	s.changed.Notify()
}

// expectsAnswers reports whether batches are in flight to an upstream that is not known to be down.
func (s *scheduler) expectsAnswers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.permits) > 0 && s.outage == nil
}

// idle reports whether no batch is in flight.
func (s *scheduler) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.permits) == 0
}

// run runs the sender until it is retired.
func (s *sender) run(name string) error {
	if err := s.Run(s.life); err != nil && s.life.Err() == nil {
		return fmt.Errorf("upstream %s: %w", name, err)
	}
	return nil
}

// followReroutes ends all back-offs after each fail-over, until the sender is retired. Rate and budget still apply.
func (s *scheduler) followReroutes(sender *sender) {
	if sender.Rerouted == nil {
		return
	}
	for next := sender.Rerouted(); next != nil; {
		select {
		case <-sender.life.Done():
			return
		case <-next:
		}
		next = sender.Rerouted()
		s.mu.Lock()
		s.reroutes, s.quietUntil, s.pace = s.reroutes+1, time.Time{}, pace{}
		s.retryNowLocked()
		s.mu.Unlock()
	}
}

// apply puts settings into force. A new sender is tried at once.
func (s *scheduler) apply(u Upstream) {
	profile := u.Profile
	if c := s.quota.page().choice; c.Instead == u.Profile && u.hasProfile(c.Chosen) {
		profile = c.Chosen
	} else if c.Chosen != "" {
		s.quota.choose(choice{})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settings.Store(&u)
	if old := s.sender.Load(); old == nil || old.Sender != u.Sender {
		next := newSender(u.Sender)
		next.shareTime(s.quota.clock, s.name)
		s.sender.Store(next)
		if old != nil {
			s.chargeLinkLocked(old)
			old.retire()
		}
		s.quietUntil, s.pace, s.cut = time.Time{}, pace{}, nil
		for e := range s.resting {
			e.quietUntil = time.Time{}
		}
		s.retryNowLocked()
	}
	s.setProfileLocked(profile)
}

// chooseProfile puts an operator's profile into force. That means another network, so the window is reset.
func (s *scheduler) chooseProfile(profile string) error {
	u := s.settings.Load()
	if !u.hasProfile(profile) {
		return fmt.Errorf("%w: upstream %s has no profile %q; 'sluice upstream list' shows those it has", ErrUnknown, s.name, profile)
	}
	durable := s.quota.choose(choice{profile, u.Profile})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.window, s.cut = forward.Window{}, nil
	s.retryEverythingLocked()
	s.setProfileLocked(profile)
	if !durable {
		return fmt.Errorf("profile %s is in force, but could not be saved and ends with the process; the log says why", profile)
	}
	return nil
}

func (s *scheduler) setProfileLocked(name string) {
	u, sender := s.settings.Load(), s.sender.Load()
	if s.profile != "" {
		s.chargeLinkLocked(sender)
	}
	s.profile, s.limits, s.throttleUntil = name, u.Profiles[name], time.Time{}
	s.tick.setLinger(s.limits.Linger)
	s.setRateLocked()
	s.enforceBudgetLocked(sender)
	for e := range s.resting {
		if e.hold != nil {
			e.hold = nil
			e.client.wake()
		}
	}
	sender.charges.due.Notify()
	s.changed.Notify()
}

// setRateLocked puts the lower of the profile's rate and the upstream's into force.
func (s *scheduler) setRateLocked() {
	u, now := s.settings.Load(), time.Now()
	rate := u.Profiles[s.profile].Rate
	if stated := s.sender.Load().Rate; stated != nil {
		allowed := cmp.Or(stated(), rate)
		rate = min(cmp.Or(rate, allowed), allowed)
	}
	if rate != s.limits.Rate {
		s.limits.Rate, s.throttleUntil = rate, time.Time{}
		s.changed.Notify()
	}
	if float64(rate) != s.rate.rate {
		clear(s.debts)
	}
	s.rate.setRate(now, float64(rate))
	s.share.setRate(now, float64(rate)*u.FreshShare)
}

// nextLocked issues a permit, or returns when time alone may allow one.
func (s *scheduler) nextLocked(now time.Time) (*transmission, time.Duration) {
	if s.suspended || s.live.empty() && s.backlog.empty() {
		return nil, wake.Forever
	}
	if wait := s.quietUntil.Sub(now); wait > 0 {
		return nil, s.throttleLocked(now, wait, s.pace.reason())
	}
	allowed, lowest := s.allowanceLocked(), math.MinInt
	if allowed.live <= 0 {
		return nil, s.throttleLocked(now, allowed.again, errBudget.Error())
	}
	if allowed.bulk <= 0 {
		lowest = 0
	}
	if s.live.waiting(lowest) == 0 && (allowed.backlog <= 0 || s.backlog.waiting(lowest) == 0) {
		return nil, s.throttleLocked(now, allowed.again, whyReserved)
	}
	if s.outage != nil {
		return s.nextProbeLocked(now)
	}
	size, early := s.pace.allow(now, int64(s.settings.Load().Limit.Bytes))
	if early > 0 {
		return nil, s.throttleLocked(now, early, s.pace.reason())
	}
	if s.limits.Rate > 0 {
		size = min(size, max(s.limits.Rate/8, 1))
	}
	part := min(size, s.window.BatchBytes())
	live, backlog := s.live.next(0), s.backlog.next(4*part)
	if live != nil && (live.priority < lowest || !s.admitsLocked(&s.live, live, live.first(), part/2)) {
		live = nil
	}
	if backlog != nil && (allowed.of(backlog.priority, false) <= 0 || !s.admitsLocked(&s.backlog, backlog, backlog.first(), part/2)) {
		backlog = nil
	}
	liveWait, backlogWait := wake.Forever, wake.Forever
	if live != nil {
		liveWait = s.rateWaitLocked(now, live.priority)
	}
	if backlog != nil {
		backlogWait = s.rateWaitLocked(now, backlog.priority)
	}
	switch wait := min(liveWait, backlogWait); {
	case live != nil && s.share.rate > 0 && s.share.wait(now) == 0: // within its share, whatever others owe
		t := s.issueLocked(live.first(), true, min(size, allowed.permit(live, true), int64(s.share.rate/4)+1))
		t.shared = true
		s.share.take(now, t.charged)
		return t, 0
	case live == nil && backlog == nil:
		return nil, allowed.again
	case wait > 0:
		if live != nil && s.share.rate > 0 {
			wait = min(wait, s.share.wait(now))
		}
		return nil, s.throttleLocked(now, wait, whyRate)
	case liveWait > 0:
	case backlogWait == 0 && live.priority < backlog.priority && s.pace.active(now): // the quota may not serve both
	case backlogWait > 0 || s.limits.Rate == 0 || live.priority > backlog.priority:
		return s.issueLocked(live.first(), true, min(size, allowed.permit(live, true))), 0
	}
	return s.issueLocked(backlog.first(), false, min(size, allowed.permit(backlog, false))), 0
}

// admitsLocked reports whether the window has space for more bytes of e in a flow of q. A flow waits neither for the
// acknowledgements of lower priorities, nor for what the other queue has in flight beyond its share. It keeps
// to half the window while live data of a higher priority opens its way, which takes several round trips.
func (s *scheduler) admitsLocked(q *fairQueue, f *flow, e *entry, more int64) bool {
	window, other, share := s.window.Bytes(), &s.live, s.settings.Load().FreshShare
	if q == other {
		other, share = &s.backlog, 1-share
		if s.limits.Linger > 0 {
			window = max(window, tickWindow)
		}
	}
	own, preparing := q.bytesInFlight(f.priority)
	if e.compression == 0 { // first batches spend at least half their time on look-ups
		own -= preparing / 2
	}
	others, _ := other.bytesInFlight(math.MinInt)
	if _, urgent := s.live.bytesInFlight(f.priority + 1); urgent > 0 || s.openedFor > f.priority && time.Since(s.openedAt) < headStart {
		window /= 2
	}
	return own == 0 || own+more+min(others, int64(share*float64(window))) <= window || e.independent()
}

// throttleLocked records why entries must wait, and returns wait. The state is shown a second longer, so
// that it does not flicker from batch to batch.
func (s *scheduler) throttleLocked(now time.Time, wait time.Duration, why string) time.Duration {
	if now.After(s.throttleUntil) {
		s.throttle.since = now
	}
	s.throttle.state, s.throttle.why, s.throttleUntil = Throttled, why, now.Add(wait+time.Second)
	return wait
}

// cancelBatches aborts the batches of the chosen clients.
func (s *scheduler) cancelBatches(chosen func(client) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t := range s.permits {
		if chosen(t.entry.client) {
			t.cancel()
		}
	}
}
