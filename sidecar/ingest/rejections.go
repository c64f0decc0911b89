package ingest

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
)

const (
	maxStreaks   = 64               // of one input
	streakExpiry = 15 * time.Minute // after the last rejection
	minPause     = 10 * time.Second // see streak.pause
)

// producerRejected is reported when an input keeps rejecting a producer. It ends when that succeeds, or 15 minutes after its last attempt.
//
// Any client can cause this problem, so it must neither fail a probe nor roll back a reload.
var producerRejected = health.Kind{Code: "producer-rejected", Severity: health.Degraded,
	Fix: "Correct what the error names, in the producer or in the input's settings. Most producers drop what is rejected."}

// An Attempt describes a producer's request, message or connection. Producers often share an address,
// so the other fields tell them apart.
type Attempt struct {
	Client Client
	Name   string // the user agent, client id or producer group; empty if unknown
	Target string // the topic or path; empty if unknown
	Form   string // anything else that one producer's attempts have in common; never shown
	// Oversized means that a shipper's batch was too large. That is reported at once, and successes do not end the
	// report, because the shipper drops the batch and goes on with smaller ones.
	Oversized bool
}

// A streak is the consecutive rejections of equal attempts.
type streak struct {
	streakKey
	name        uint64 // of the first attempt
	anyName     bool   // the name is unknown, or changes as a random client id does
	count       int
	first, last time.Time
	description string // of the last rejection
	logged      bool

	// superseded says that a different attempt under this name has succeeded since the last rejection. Either the
	// producer was corrected, or it has a second output. A further rejection shows the latter, and sets pause
	// to the longest time between two such rejections.
	superseded bool
	pause      time.Duration
}

// A streakKey has hashes, which bound its size and keep no password.
type streakKey struct {
	addr                netip.Addr
	login, target, form uint64
	oversized           bool
}

var seed = maphash.MakeSeed()

func hash(text string) uint64 { return maphash.String(seed, text) }

var unknown = hash("")

// rejections is what an input knows about the attempts that it has rejected.
type rejections struct {
	total  atomic.Int64
	active atomic.Bool // there may be streaks

	unlisted unlistedPaths
	limits   limitEvents

	mu      sync.Mutex
	streaks []*streak // the oldest first
}

// Record takes the outcome of an attempt, and counts it as rejected if err is Permanent. An input calls it once
// for each attempt. Back pressure is not the producer's fault, and ends a streak as a success does.
// Unless the input has rejected something recently, a success costs one atomic load and no call of describe.
func (d *Door) Record(err error, describe func() Attempt) {
	r, rejected := d.rejections, Permanent(err) && !errors.Is(err, health.ErrReported)
	limit := health.LimitOf(err)
	if !rejected && limit == "" && !r.active.Load() {
		return
	}
	a := describe()
	if limit != "" && !a.Oversized { // that has its own report
		d.Exceeded(limit, strings.TrimSpace(a.Name+" "+a.Client.host()), protocol.AsError(err).Remark)
	}
	key, name := streakKey{a.Client.Addr.Addr(), hash(a.Client.User + a.Client.Password), hash(a.Target), hash(a.Form), a.Oversized}, hash(a.Name)
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.streaks = slices.DeleteFunc(r.streaks, func(s *streak) bool {
		return now.Sub(s.last) >= streakExpiry || s.observe(key, name, rejected)
	})
	if rejected {
		r.total.Add(1)
		s := r.streakLocked(key, name, now)
		if s.superseded {
			s.pause = max(s.pause, now.Sub(s.last), minPause)
		}
		s.count++
		s.last, s.superseded, s.anyName = now, false, s.anyName || name != s.name
		format := "the %s input keeps rejecting a producer%s at %s%s, %d times so far: %.400s"
		if s.oversized {
			format = "the %s input has rejected too large a request (413) of a producer%s at %s%s, %d so far: %.400s"
		}
		s.description = fmt.Sprintf(format,
			d.name, mention(" named", a.Name), key.addr, mention(" that sends to", a.Target), s.count, protocol.AsError(err).Remark)
		d.reportLocked(s)
	}
	r.active.Store(len(r.streaks) > 0)
}

// observe takes note of any attempt at the input, and reports whether that ends the streak.
func (s *streak) observe(key streakKey, name uint64, rejected bool) (ended bool) {
	if s.oversized || s.addr != key.addr || s.name != name && !s.anyName {
		return false
	}
	s.superseded = s.superseded || !rejected
	alike := s.form == key.form && (s.target == key.target || s.target == unknown)
	answersChallenge := s.login == unknown && key.login != unknown
	return alike && (answersChallenge || !rejected && s.login == key.login)
}

// streakLocked returns the streak of a key, which may be new. A full list drops the shortest streak of its newer
// half, so neither a scanner nor a crowd of producers that take turns keeps all streaks short.
func (r *rejections) streakLocked(key streakKey, name uint64, now time.Time) *streak {
	if i := slices.IndexFunc(r.streaks, func(s *streak) bool { return s.streakKey == key }); i >= 0 {
		return r.streaks[i]
	}
	if len(r.streaks) == maxStreaks {
		shortest := slices.MinFunc(r.streaks[maxStreaks/2:], func(a, b *streak) int { return cmp.Compare(a.count, b.count) })
		r.streaks = slices.DeleteFunc(r.streaks, func(s *streak) bool { return s == shortest })
	}
	s := &streak{streakKey: key, name: name, anyName: name == unknown, first: now}
	r.streaks = append(r.streaks, s)
	return s
}

// mention returns a client's text after a label, shortened and quoted, or nothing if the text is empty.
func mention(label, text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%s %.128q", label, text)
}

// reportLocked returns whether a streak is a problem now, and logs it the first time. The wait after a burst lets
// parallel requests answer their challenges.
func (d *Door) reportLocked(s *streak) bool {
	long := s.count >= 5 && time.Since(s.first) >= 5*time.Second || s.count >= 3 && s.last.Sub(s.first) >= 90*time.Second
	silence := time.Since(s.last)
	if !long && !s.oversized || silence >= streakExpiry || s.superseded && silence >= 3*s.pause {
		return false
	}
	if !s.logged && d.o.Logger != nil {
		s.logged = true
		text := "a producer is always rejected"
		if s.oversized {
			text = "a producer's request is too large"
		}
		d.o.Logger.Warn(text, "cause", s.description, "fix", producerRejected.Fix)
	}
	return true
}

// rejectedProducers returns a problem for each producer that is always rejected, each unlisted path and each
// limit that was reached, or nil.
func (d *Door) rejectedProducers() (found *health.List) {
	if others := append(d.unlistedProblems(), d.LimitProblems()...); len(others) > 0 {
		found = &others
	}
	d.rejections.mu.Lock()
	defer d.rejections.mu.Unlock()
	for _, s := range d.rejections.streaks {
		if d.reportLocked(s) {
			found = cmp.Or(found, new(health.List))
			found.Addf(producerRejected, d.name, "%s", s.description)
		}
	}
	return found
}
