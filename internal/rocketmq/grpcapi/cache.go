package grpcapi

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sluicemq/sluice/remoting"
)

const (
	cacheFresh = 5 * time.Second  // an older value is loaded again in the background
	cacheStale = 30 * time.Second // beyond this age, a caller waits a moment for that
	maxCached  = 16384
)

// A cache is one session's view of what its shared session has looked up at servers. While they cannot be reached,
// it keeps the last values.
type cache[K comparable, V any] struct {
	*cacheTable[K, V]
	since time.Time // a value is stale unless it was loaded later
}

type cacheTable[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]*cacheEntry[K, V]
}

type cacheEntry[K comparable, V any] struct {
	value   V
	err     error
	loaded  time.Time     // of value; zero if it is not to be used without loading
	known   bool          // a load has succeeded, and no server has rejected one since
	loading chan struct{} // nil unless a load runs

	invalidFor map[*cache[K, V]]bool // until the next load
}

// get returns the value of a key. It must be called by one of the session's calls or tasks, and load must use
// the shared session.
func (c *cache[K, V]) get(ctx context.Context, s *session, key K, load func(context.Context, K) (V, error)) (value V, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		if c.entries == nil || len(c.entries) >= maxCached {
			c.entries = map[K]*cacheEntry[K, V]{}
		}
		e = &cacheEntry[K, V]{invalidFor: map[*cache[K, V]]bool{}}
		c.entries[key] = e
	}
	age := time.Since(e.loaded)
	if e.invalidFor[c] || !e.loaded.After(c.since) {
		age = cacheStale
	}
	if age >= cacheFresh && e.loading == nil {
		e.loading = make(chan struct{})
		s.shared.tasks.Go(func() {
			value, err := load(s.shared.ctx, key)
			c.store(e, value, err)
		})
	}
	if age >= cacheStale {
		loading := e.loading
		var useOld <-chan time.Time
		if e.known {
			useOld = time.After(lookupTimeout)
		}
		c.mu.Unlock()
		select {
		case <-loading:
		case <-useOld:
		case <-ctx.Done():
			err = ctx.Err()
		}
		c.mu.Lock()
	}
	if err != nil {
		return value, err
	}
	return e.value, e.err
}

func (c *cache[K, V]) store(e *cacheEntry[K, V], value V, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch _, unreachable := errors.AsType[*remoting.CallError](err); {
	case err == nil:
		e.value, e.err, e.known, e.loaded = value, nil, true, time.Now()
	case unreachable && e.known:
		e.loaded = time.Now()
	default:
		e.value, e.err, e.known, e.loaded = value, err, false, time.Time{}
	}
	clear(e.invalidFor)
	close(e.loading)
	e.loading = nil
}

// invalidate makes this session's next get wait for a load. Other sessions do not wait.
func (c *cache[K, V]) invalidate(key K) { c.invalidateIf(key, func(V) bool { return true }) }

func (c *cache[K, V]) invalidateIf(key K, outdated func(V) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil && e.known && outdated(e.value) {
		e.invalidFor[c] = true
	}
}

// last returns the value of a key whatever its age, or the zero value. It loads nothing.
func (c *cache[K, V]) last(key K) (value V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		return e.value
	}
	return value
}
