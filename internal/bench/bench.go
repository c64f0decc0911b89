// Package bench is the load generator behind `sluice bench`. It speaks the RocketMQ remoting protocol
// to one server, without the client package's routing and retries, so that the server limits a run
// even when both share a small machine. It also has two servers to compare a broker with: ServeNull and ServeFloor.
package bench

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
)

// Limits of the options. They bound memory, which does not grow with the number of messages.
const (
	maxCount     = 1_000_000_000_000
	maxConns     = 1024
	maxInFlight  = 1 << 16
	maxBatch     = 1024
	maxQueues    = 1024
	maxBodyBytes = 15 << 20 // of one request, leaving space for its header in a frame
)

// groupName is the producer and consumer group of all requests.
const groupName = "sluice-bench"

// A Target is the topic under test and the way to reach it.
type Target struct {
	Addr    string // of a broker, a sidecar's RocketMQ input, or the null or floor server: host:port or unix:/path
	Topic   string
	Conns   int
	Timeout time.Duration   // of a dial, and of each wait for data from the server
	Network sockets.Network // nil: the operating system's
}

// An OptionError is an invalid option. It is returned before any connection is made.
type OptionError struct {
	Option  string // as the flag of `sluice bench` is named
	Problem string
}

func (e *OptionError) Error() string { return e.Option + ": " + e.Problem }

func checkRange[T int | int64](option string, value, low, high T) error {
	if value < low || value > high {
		return &OptionError{option, fmt.Sprintf("want %d to %d, have %d", low, high, value)}
	}
	return nil
}

func (t Target) validate() error {
	_, isUnix := sockets.UnixPath(t.Addr)
	if _, _, err := net.SplitHostPort(t.Addr); err != nil && !isUnix {
		return &OptionError{"--broker", fmt.Sprintf("want host:port or unix:/path, have %q", t.Addr)}
	}
	if err := message.ValidateTopic(t.Topic); err != nil {
		return &OptionError{"TOPIC", err.Error()}
	}
	if t.Timeout <= 0 {
		return &OptionError{"--timeout", fmt.Sprintf("want a positive duration, have %s", t.Timeout)}
	}
	return checkRange("--conns", t.Conns, 1, maxConns)
}

// measure opens the connections, then runs work on each in parallel and returns the time that this
// took. The first error closes all connections.
func (t Target) measure(ctx context.Context, work func(i int, c *conn) error) (time.Duration, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	conns := make([]*conn, t.Conns)
	for i := range conns {
		var err error
		if conns[i], err = t.dial(ctx); err != nil {
			return 0, err
		}
	}
	var workers sync.WaitGroup
	start := time.Now()
	for i, c := range conns {
		workers.Go(func() {
			if err := work(i, c); err != nil {
				cancel(err)
			}
		})
	}
	workers.Wait()
	return time.Since(start), context.Cause(ctx)
}
