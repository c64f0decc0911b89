package corehttp

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// readinessAge is how long the result of a check is given to all probes, which need no login.
	readinessAge = time.Second
	pingTimeout  = time.Second
)

// Neither names an address, because anybody behind a proxy on this host can read it.
var (
	errNoNameServer = errors.New("no name server responds to this host")
	errNoMaster     = errors.New("this host reaches no master that serves")
)

// readiness is the result of the last check.
type readiness struct {
	mu      longlock.Mutex // held during a check
	checked time.Time
	err     error
}

// Ready returns nil if this host can serve requests now, because a name server responds to it, and so does a master that has
// its slaves. One is enough: a broker group that is away is so for every host, and a load balancer would be left without any.
func (b *Brokers) Ready() error {
	r := &b.readiness
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.checked) >= readinessAge {
		r.err = b.check(context.Background())
		r.checked = time.Now()
	}
	return r.err
}

func (b *Brokers) check(ctx context.Context) error {
	route, err := b.routes.ask(ctx, b.o.Cluster) // each master registers a topic of this name
	switch {
	case errcode.Is(err, protocol.TopicNotExist):
		return errNoMaster
	case err != nil:
		return errNoNameServer
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	var serves atomic.Bool
	var pings sync.WaitGroup
	for _, master := range route.Brokers {
		pings.Go(func() {
			if master.Address != "" && b.ping(ctx, master.Address) {
				serves.Store(true)
				cancel()
			}
		})
	}
	pings.Wait()
	if !serves.Load() {
		return errNoMaster
	}
	return nil
}

// ping sends no messages to a broker, and reports whether it would have served some.
func (b *Brokers) ping(ctx context.Context, address string) bool {
	resp, err := b.routes.client.Call(ctx, address, protocol.NewRequest(protocol.PutMessages, &protocol.PutMessagesRequest{Topic: b.o.Cluster}, nil))
	return err == nil && errcode.Is(resp.Err(), protocol.QueryNotFound)
}
