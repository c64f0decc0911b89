package link

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"
)

// Race returns the first connection that one of n candidates yields, and that candidate's index. It starts
// candidate i when an attempt has failed or the previous one has had headStart(i), so that a silent candidate does
// not use up the time of the others. All attempts have ended when it returns.
func Race(ctx context.Context, n int, headStart func(i int) time.Duration, dial func(ctx context.Context, i int) (net.Conn, error)) (net.Conn, int, error) {
	type outcome struct {
		conn  net.Conn
		index int
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan outcome)
	var winner outcome
	var failures Failures
	for started, ended := 0, 0; ; {
		var next <-chan time.Time
		if i := started; i == 0 || i < n && ctx.Err() == nil {
			go func() {
				c, err := dial(ctx, i)
				outcomes <- outcome{c, i, err}
			}()
			if started++; started < n {
				next = time.After(headStart(started))
			}
		} else if ended == started {
			break
		}
		select {
		case <-next:
		case o := <-outcomes:
			switch ended++; {
			case o.err != nil:
				failures = append(failures, o.err)
			case winner.conn != nil:
				discard(o.conn)
			default:
				winner = o
				cancel()
			}
		}
	}
	if winner.conn == nil {
		return nil, 0, failures
	}
	return winner.conn, winner.index, nil
}

// discard closes a connection that was not needed, without holding its silence against its address.
func discard(loser net.Conn) {
	if c, ok := loser.(*conn); ok {
		c.abort(net.ErrClosed)
	} else {
		_ = loser.Close()
	}
}

// Failures is errors.Join with a text of one line.
type Failures []error

func (f Failures) Error() string { return strings.ReplaceAll(errors.Join(f...).Error(), "\n", "; ") }

func (f Failures) Unwrap() []error { return f }
