package grpcapi

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/longlock"
	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/remoting"
)

// A push consumer leaves it to the server to keep its messages invisible while it works on them.
const (
	renewedInvisible = time.Minute      // so long a message stays away after its endpoint has crashed
	renewAhead       = 30 * time.Second // of the end of its invisibility
	renewInterval    = 5 * time.Second
	longestRenewal   = 3 * time.Hour
	maxRenewals      = 16384 // of one client; SDKs hold 1,024 messages by default
)

// renewals are the deliveries that a session keeps invisible, by the handle that its client has.
type renewals struct {
	mu      sync.Mutex
	open    map[string]*renewal
	running bool // a task renews them
}

type renewal struct {
	key      string
	received time.Time

	mu longlock.Mutex // held across a request, because a renewal makes the last handle invalid
	delivery
	renewed time.Time
}

func (r *renewals) find(handle string) *renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open[handle]
}

func (r *renewals) remove(entry *renewal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open[entry.key] == entry {
		delete(r.open, entry.key)
	}
}

func (r *renewals) full() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.open) >= maxRenewals
}

// startRenewing keeps a delivery invisible until the client settles it.
func (s *session) startRenewing(handle string, d *delivery) {
	r, now := &s.renewals, time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = map[string]*renewal{}
	}
	r.open[handle] = &renewal{key: handle, received: now, delivery: *d, renewed: now}
	if !r.running {
		r.running = true
		s.tasks.Go(func() {
			for wake.Sleep(s.ctx, renewInterval) && s.eachRenewal(s.renew) {
			}
		})
	}
}

// eachRenewal calls f for several entries at once, each with its lock held. It returns false if there are none,
// and the renewing task must then end.
func (s *session) eachRenewal(f func(*renewal)) bool {
	r := &s.renewals
	r.mu.Lock()
	entries := slices.Collect(maps.Values(r.open))
	r.running = len(entries) > 0
	r.mu.Unlock()
	var group errgroup.Group
	group.SetLimit(maxBatch)
	for _, entry := range entries {
		group.Go(func() error {
			entry.mu.Lock()
			defer entry.mu.Unlock()
			if r.find(entry.key) == entry {
				f(entry)
			}
			return nil
		})
	}
	_ = group.Wait()
	return len(entries) > 0
}

func (s *session) renew(entry *renewal) {
	if time.Since(entry.renewed) < renewedInvisible-renewAhead {
		return
	}
	var err error
	if time.Since(entry.received) < longestRenewal {
		ctx, cancel := context.WithTimeout(s.ctx, remoting.DefaultCallTimeout)
		defer cancel()
		if err = s.hide(ctx, &entry.delivery, renewedInvisible); err == nil {
			entry.renewed = time.Now()
			return
		}
	}
	if statusOf(err).Code == rmqv2.Code_INVALID_RECEIPT_HANDLE || time.Since(entry.renewed) >= renewedInvisible {
		s.renewals.remove(entry) // its acknowledgement is then rejected as expired
	}
}

// releaseAll makes the messages of a client that has gone visible again.
func (s *session) releaseAll() {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	s.eachRenewal(func(entry *renewal) { s.release(ctx, &entry.delivery) })
	s.tasks.Wait() // for the routes that this has looked up
}

// release returns a message that its client has not received or will not settle. If that fails, it returns later.
func (s *session) release(ctx context.Context, d *delivery) { _ = s.hide(ctx, d, 0) }
