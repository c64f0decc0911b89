package link

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	// While logins are rejected, attempts may use attemptBytes in as much time as the rejections have lasted, or
	// in slowestPeriod. That is 220 KB a day, and about 150 KB more on the first.
	attemptBytes  = 12 << 10
	slowestPeriod = 80 * time.Minute
	// maxRoundBytes keeps batches that were in flight at a rejection from causing a pause of days.
	maxRoundBytes = 4 * attemptBytes
	// roundPeriod is how long after a rejection other servers are tried, and open connections get their responses.
	roundPeriod = 20 * time.Second
)

// logins is the back-off after rejected logins. Attempts come in rounds. The first rejection of a round sets the
// time of the next one, from the bytes of the last. Until then a server that has rejected a login is not dialed, and
// one that has not accepted any, such as a name server, only once. After roundPeriod that is not dialed either, and
// its connections are closed. Any accepted login ends the back-off, so one bad server does not stop the others.
type logins struct {
	accepted map[string]bool // by address; its open connections work, as far as is known
	spent    map[string]bool // by address; it has had its attempt of this round

	since      time.Time // of the first rejection; zero without one
	roundAt    time.Time
	roundBytes int64 // Link.Bytes at roundAt
	retryAt    time.Time
	paused     *pausedError
	endRound   *time.Timer
}

func newLogins() logins { return logins{accepted: map[string]bool{}, spent: map[string]bool{}} }

// A pausedError is the result of a dial during the back-off.
type pausedError struct {
	cause error
	pause time.Duration
}

func (e *pausedError) Error() string {
	if e.pause < roundPeriod {
		return e.cause.Error()
	}
	return fmt.Sprintf("%v (attempts are %s apart; a reload or 'sluice upstream drain' tries at once)", e.cause, e.pause.Round(time.Second))
}

func (e *pausedError) Unwrap() error { return e.cause }

// IsPaused reports whether a dial has only repeated the error of an earlier, rejected login.
func IsPaused(err error) bool { return errors.As(err, new(*pausedError)) }

func (s *logins) admit(address string) error {
	switch {
	case s.retryAt.IsZero():
	case !time.Now().Before(s.retryAt):
		s.endPause()
	case s.spent[address] || s.silences(address):
		return s.paused
	}
	if !s.since.IsZero() && !s.accepted[address] {
		put(s.spent, address, true)
	}
	return nil
}

// silences reports whether the round is over, and address must not be used until the next.
func (s *logins) silences(address string) bool {
	return time.Now().Before(s.retryAt) && time.Since(s.roundAt) >= roundPeriod && !s.accepted[address]
}

// Accepted records that a server which stores messages has accepted the credentials. It ends the back-off.
func (l *Link) Accepted(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	put(l.logins.accepted, address, true)
	l.logins.since = time.Time{}
	l.logins.endPause()
}

// Rejected records that a new connection to address has failed on credentials or certificates. Connections that are
// open stay, because they may still work. A cause that Dial has returned is ignored.
func (l *Link) Rejected(address string, cause error) {
	if IsPaused(cause) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s, now := &l.logins, time.Now()
	if !now.Before(s.retryAt) {
		if !s.retryAt.IsZero() {
			s.endPause()
		}
		s.beginRound(now, l.bytesLocked(), cause)
		if s.paused.pause > roundPeriod {
			s.endRound = time.AfterFunc(roundPeriod, l.silence)
		}
	}
	put(s.spent, address, true)
}

// Revoked is Rejected for a response on an open connection, which shows that no connection to address works.
func (l *Link) Revoked(address string, cause error) {
	l.mu.Lock()
	delete(l.logins.accepted, address)
	l.mu.Unlock()
	l.Rejected(address, cause)
}

// Rejections returns when the first and the last round of rejected logins since the last accepted one began. Without
// any, both are zero.
func (l *Link) Rejections() (first, last time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logins.since.IsZero() {
		return first, last
	}
	return l.logins.since, l.logins.roundAt
}

// RetryNow allows the next attempt at once. If that is rejected too, the back-off goes on where it was.
func (l *Link) RetryNow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.logins.endPause()
}

func (s *logins) beginRound(now time.Time, bytes int64, cause error) {
	if s.since.IsZero() {
		s.since = now
	}
	cost := float64(min(bytes-s.roundBytes, maxRoundBytes)) / attemptBytes
	jitter := 1 + rand.Float64()/8 // a fleet loses its password at one moment
	pause := time.Duration(float64(min(now.Sub(s.since), slowestPeriod)) * cost * jitter)
	s.roundAt, s.roundBytes, s.retryAt, s.paused = now, bytes, now.Add(pause), &pausedError{cause, pause}
}

func (s *logins) endPause() {
	s.retryAt = time.Time{}
	clear(s.spent)
	if s.endRound != nil {
		s.endRound.Stop()
		s.endRound = nil
	}
}

// silence closes the connections that must not be used until the next round.
func (l *Link) silence() {
	var conns []*conn
	l.mu.Lock()
	for c := range l.conns {
		if l.logins.silences(c.server) {
			conns = append(conns, c)
		}
	}
	cause := l.logins.paused
	l.mu.Unlock()
	for _, c := range conns {
		c.abort(cause)
	}
}
