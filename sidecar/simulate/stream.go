package simulate

import (
	"cmp"
	"math"
	"time"

	"github.com/sluicemq/sluice/upstream/streams"
)

// crumb is the part of a message that is put down to rounding.
const crumb = 1e-6

// A stream is a Flow under way. Places in it are counted in messages, times in seconds since
// the outage began.
type stream struct {
	Flow
	end      float64   // behind the newest message
	cursors  []float64 // one for each link
	arrivals curve     // end, by time
	fresh    float64   // what has come in this step, and can still be refused
	carried  float64   // before it messages have left the log

	refused, dropped float64
	limit            Limit // the first that was met
	limitAt          float64
	drained          *time.Duration
}

func newStream(f Flow, storeBytes int64) *stream {
	if f.StoreRatio > 0 {
		storeBytes = math.MaxInt64
	}
	f.Policy, f.WireBytes = f.Policy.WithDefaults(storeBytes), cmp.Or(f.WireBytes, f.RecordBytes)
	end := float64(f.Backlog)
	return &stream{Flow: f, end: end, cursors: make([]float64, len(f.Links)), arrivals: curve{{-f.BacklogAge.Seconds(), 0}, {0, end}}}
}

// head is the place of the oldest message that is held.
func (s *stream) head() float64 {
	head := s.end
	for _, c := range s.cursors {
		head = min(head, c)
	}
	return head
}

func (s *stream) held() float64      { return s.end - s.head() }
func (s *stream) heldBytes() float64 { return s.held() * s.RecordBytes }
func (s *stream) drops() bool        { return s.Policy.WhenFull == streams.DropOldest }

// storedBytes returns the space of one message in a full store.
func (s *stream) storedBytes() float64 { return s.RecordBytes / max(s.StoreRatio, 1) }

// space returns what its backlog takes in a full store.
func (s *stream) space() float64 { return s.held() * s.storedBytes() }

func (s *stream) arrive(now, step float64) {
	s.fresh = s.Rate * step
	s.end += s.fresh
	s.arrivals = append(s.arrivals, point{now, s.end})
}

// keepLimits does what the policy says to what is too much or too old.
func (s *stream) keepLimits(now float64) {
	p, overflow := &s.Policy, s.refuse
	older := func(age time.Duration) float64 { return s.arrivals.at(now-age.Seconds()) - s.head() }
	if p.TTL > 0 {
		s.drop(older(p.TTL), TTL, now)
	}
	if s.drops() {
		overflow = s.drop
	}
	if p.MaxAge > 0 && s.drops() {
		s.drop(older(p.MaxAge), MaxAge, now)
	} else if p.MaxAge > 0 && older(p.MaxAge) > crumb {
		s.refuse(s.fresh, MaxAge, now)
	}
	most, limit := float64(p.MaxBytes)/s.RecordBytes, MaxBytes
	if p.MaxMessages > 0 && float64(p.MaxMessages) < most {
		most, limit = float64(p.MaxMessages), MaxMessages
	}
	overflow(s.held()-most, limit, now)
}

// drop gives up the oldest messages.
func (s *stream) drop(n float64, why Limit, now float64) {
	if n < crumb {
		return
	}
	head := s.head() + n
	for i := range s.cursors {
		s.cursors[i] = max(s.cursors[i], head)
	}
	s.dropped += n
	s.meet(why, now)
}

// refuse takes back messages that came in this step.
func (s *stream) refuse(n float64, why Limit, now float64) {
	if n = min(n, s.fresh); n < crumb {
		return
	}
	s.fresh, s.end, s.refused = s.fresh-n, s.end-n, s.refused+n
	s.arrivals[len(s.arrivals)-1].y = s.end
	for i := range s.cursors {
		s.cursors[i] = min(s.cursors[i], s.end)
	}
	s.meet(why, now)
}

func (s *stream) meet(limit Limit, now float64) {
	if s.limit == "" {
		s.limit, s.limitAt = limit, now
	}
}

func sum(all []*stream, f func(*stream) float64) (total float64) {
	for _, s := range all {
		total += f(s)
	}
	return total
}
