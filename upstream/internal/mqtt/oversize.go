package mqtt

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
)

// Most servers check a packet's size as soon as they have its fixed header. A header alone names no topic and
// publishes nothing, so a server that closes the connection at once objects to the size. To rule out a broken link,
// the connection must first survive for several times as long as the close may take, and that several times in a row.

const (
	// smallLength is declared by a header that no server closes the connection for.
	smallLength = 64
	// maxTestPause bounds the pause before a length is tested again whose header has not closed the connection.
	maxTestPause = 10 * time.Minute
)

// survivals are the multiples of the reaction time for which the connections of a proof must stay open. They differ, so
// that a link which ends each connection at one age cannot pass.
var survivals = []time.Duration{0, 3, 5, 4}

// sizeProofs are the results of earlier tests, as lengths in a fixed header.
type sizeProofs struct {
	tooLarge    int // 0 if none is known
	tolerated   int
	since, next time.Time // of the first test that has found it tolerated, and of the next test
}

// tolerate records a header that has not closed the connection. A stalled link looks the same, so the test is repeated
// after as much time as it has had this result.
func (s *sizeProofs) tolerate(length int) {
	now := time.Now()
	if length > s.tolerated || now.Sub(s.next) > maxTestPause {
		s.tolerated, s.since = length, now
	}
	s.next = now.Add(min(now.Sub(s.since), maxTestPause))
}

// provesTooLarge tests the server of a closed connection. No other connection is opened meanwhile.
func (d *Driver) provesTooLarge(ctx context.Context, failed *connection, length int) bool {
	if length <= smallLength || d.dialing.LockContext(ctx) != nil {
		return false
	}
	defer d.dialing.Unlock()
	s := &d.sizes
	if length <= s.tolerated && time.Now().Before(s.next) {
		return false
	}
	// Another source may have reconnected with the client id that the test needs.
	if c := d.primary(); c.open() && c.reserve(ctx) == nil {
		c.close(errRetired)
		c.turn.Unlock()
	}
	known, rounds := s.tooLarge > 0 && length >= s.tooLarge && s.tooLarge > d.largestStored(), survivals
	if known {
		rounds = survivals[1:2]
	}
	for _, survival := range rounds {
		if closes, err := d.closesAtHeader(ctx, failed, length, survival); err != nil {
			return false
		} else if !closes {
			s.tolerate(length)
			return false
		}
	}
	if !known {
		if closes, err := d.closesAtHeader(ctx, failed, smallLength, 0); closes || err != nil {
			return false
		}
		s.tooLarge = length
	}
	s.tolerated = 0
	return true
}

// closesAtHeader reports whether a new connection like an earlier one is closed in response to a header. The error
// means that the test has failed for another reason.
func (d *Driver) closesAtHeader(ctx context.Context, like *connection, length int, survival time.Duration) (bool, error) {
	c, err := d.dial(ctx, like.server, like.version, 0)
	if err != nil {
		return false, err
	}
	ended := make(chan struct{})
	go func() { c.run(); close(ended) }()
	defer func() { c.close(errRetired); <-ended }()
	roundTrip, err := c.ping(ctx)
	if err != nil {
		return false, err
	}
	reaction := roundTrip + max(roundTrip/2, 250*time.Millisecond)
	if !wake.Sleep(ctx, survival*reaction) {
		return false, context.Cause(ctx)
	}
	c.mu.Lock()
	err = c.err
	c.sendLocked(appendHeader(nil, c.qos, false, length)...)
	c.mu.Unlock()
	if err != nil {
		return false, err
	}
	select {
	case <-c.closed:
	case <-time.After(reaction):
		return false, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	err = c.failure()
	if end, ok := errors.AsType[*disconnectError](err); ok && end.code == codeTooLarge || closedByPeer(err) {
		return true, nil
	}
	return false, err
}
