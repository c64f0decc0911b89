// Package lookup asks name servers for the route of a topic, and derives the topic's queues from it.
// Callers keep their own connections, credentials and caches.
package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// A Call sends a request to one name server, and may run concurrently with itself. It returns the response,
// whatever its code. The error counts only if there is no response.
type Call func(ctx context.Context, addr string) (*protocol.Command, error)

// Servers is a fixed list of name servers. Look-ups stay with one of them until a call to it fails.
// It is safe for concurrent use.
type Servers struct {
	Addrs   []string
	Current atomic.Uint32 // index of the server in use

	Timeout     time.Duration // of a call that has an alternative: another server, or an earlier response
	LastTimeout time.Duration // of a call that has none
	// Grace, if set, is how long Find waits for a better response after a sufficient one. A name server that has
	// lost its disk, or was down, does not know that it lacks a broker.
	Grace time.Duration

	// Hung, if set, reports whether a server should be asked last.
	Hung func(addr string) bool
	// Skip, if set, reports whether it is useless to ask a server for a better response than first.
	Skip func(addr string, first *protocol.Command) bool
	// Moved, if set, returns a context that ends when the owner next changes Current. Waiting calls then start over.
	Moved func() context.Context
}

// A Response is a name server's response.
type Response struct {
	*protocol.Command
	Server  uint32   // index of its sender
	unasked []uint32 // the servers that were next in turn
}

// Leave moves on from a server that has failed or is out of date. If other calls have moved on already, their choice stands.
func (s *Servers) Leave(server uint32) {
	s.Current.CompareAndSwap(server, (server+1)%uint32(len(s.Addrs)))
}

// Ask calls the servers in turn, and returns the first response.
func (s *Servers) Ask(ctx context.Context, call Call) (Response, error) {
	var failures []error
	for left := s.order(); len(left) > 0; {
		server, moved := left[0], context.Background()
		if s.Moved != nil {
			moved = s.Moved()
		}
		attempt, cancel := context.WithTimeout(ctx, s.timeout(ctx, len(left) == 1))
		stop := context.AfterFunc(moved, cancel)
		resp, err := call(attempt, s.Addrs[server])
		stop()
		cancel()
		if resp != nil {
			return Response{resp, server, left[1:]}, nil
		}
		if moved.Err() != nil && ctx.Err() == nil {
			left = s.order()
			continue
		}
		failures = append(failures, fmt.Errorf("name server %s: %w", s.Addrs[server], err))
		s.Leave(server)
		if ctx.Err() != nil {
			break
		}
		left = left[1:]
	}
	return Response{}, cmp.Or(errors.Join(failures...), errors.New("no name server is configured"))
}

// order returns the indexes of all servers from the one in use on, with the hung ones last.
func (s *Servers) order() []uint32 {
	var healthy, hung []uint32
	count, first := uint32(len(s.Addrs)), s.Current.Load()
	for i := range count {
		if server := (first + i) % count; s.Hung != nil && s.Hung(s.Addrs[server]) {
			hung = append(hung, server)
		} else {
			healthy = append(healthy, server)
		}
	}
	return append(healthy, hung...)
}

// timeout returns the time for one call. A silent server must not use up the time that ctx has left for the others.
func (s *Servers) timeout(ctx context.Context, last bool) time.Duration {
	if last {
		return s.LastTimeout
	}
	if deadline, ok := ctx.Deadline(); ok {
		return min(s.Timeout, time.Until(deadline)/2)
	}
	return s.Timeout
}

// A Rating orders responses. A sufficient one shows no sign that another server knows more.
type Rating func(*protocol.Command) (rank int, sufficient bool)

// Find is Ask for something that a name server may lack, because brokers have not reached it. Unless the response
// is sufficient, Find asks all other servers at once. It returns the first response of the highest rank.
func (s *Servers) Find(ctx context.Context, call Call, rate Rating) (Response, error) {
	first, err := s.Ask(ctx, call)
	if len(first.unasked) == 0 {
		return first, err
	}
	highest, sufficient := rate(first.Command)
	timeout := s.timeout(ctx, false)
	if sufficient {
		timeout = s.Grace
	}
	if timeout == 0 {
		return first, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex
	best := first
	for _, server := range first.unasked {
		if s.Skip != nil && s.Skip(s.Addrs[server], first.Command) {
			continue
		}
		calls.Go(func() {
			resp, _ := call(ctx, s.Addrs[server])
			if resp == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if rank, sufficient := rate(resp); rank > highest {
				best, highest = Response{Command: resp, Server: server}, rank
				if sufficient {
					time.AfterFunc(s.Grace, cancel)
				}
			}
		})
	}
	calls.Wait()
	return best, nil
}

// Route returns a topic's route, which call requests; see rateRoute. A rejection is returned both as the response and
// as its *protocol.Error.
func (s *Servers) Route(ctx context.Context, topic string, call Call) (*Route, Response, error) {
	resp, err := s.Find(ctx, call, func(resp *protocol.Command) (int, bool) {
		r, err := Decode(topic, resp)
		if err != nil {
			return -1, false
		}
		return rateRoute(r)
	})
	if err != nil {
		return nil, resp, err
	}
	r, err := Decode(topic, resp.Command)
	return r, resp, err
}

// rateRoute prefers a route that has a master, then the one with the most brokers, then the one with the most masters,
// and then the one with the fewest brokers that are away. It is sufficient if each of its brokers has a master.
func rateRoute(r *Route) (rank int, sufficient bool) {
	const most = 1<<10 - 1 // of each count, so that the rank fits 32 bits
	masters := 0
	for _, b := range r.Brokers {
		if b.Address != "" {
			masters++
		}
	}
	for _, count := range [...]int{min(masters, 1), len(r.Brokers), masters, len(r.Data.QueueDatas)} {
		rank = rank*(most+1) + min(count, most)
	}
	return rank, masters > 0 && masters == len(r.Brokers)
}
