package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// cacheModel drives one queue of a cache with random operations and tracks what is unconsumed.
type cacheModel struct {
	t      *testing.T
	random *rand.Rand
	cache  *cache
	q      *processQueue

	unconsumed []int64 // sorted
	next       int64
	taken      []*batch
}

func (m *cacheModel) pull() {
	at := m.cache.position(m.q)
	var ms []*Message
	for range m.random.IntN(6) {
		if m.random.IntN(3) > 0 { // the others are filtered out
			ms = append(ms, &Message{QueueOffset: m.next, Body: []byte("1234")})
			m.unconsumed = append(m.unconsumed, m.next)
		}
		m.next++
	}
	m.cache.put(m.q, at, ms, m.next)
}

func (m *cacheModel) take() bool {
	m.cache.mu.Lock()
	defer m.cache.mu.Unlock()
	b := new(batch)
	if !m.cache.takeLocked(b, 1+m.random.IntN(3)) {
		return false
	}
	if m.cache.ordered && (len(m.taken) > 0 || b.items[0].offset != m.unconsumed[0]) {
		m.t.Fatalf("got offset %d beside %d batches; the oldest is %d", b.items[0].offset, len(m.taken), m.unconsumed[0])
	}
	m.taken = append(m.taken, b)
	return true
}

func (m *cacheModel) settle(mayFail bool) {
	i := m.random.IntN(len(m.taken))
	b, failed := m.taken[i], false
	m.taken = slices.Delete(m.taken, i, i+1)
	m.cache.mu.Lock()
	defer m.cache.mu.Unlock()
	for _, it := range b.items {
		failed = failed && m.cache.ordered || mayFail && m.random.IntN(4) == 0
		if it.done = !failed; it.done && b.epoch == m.q.epoch {
			at := slices.Index(m.unconsumed, it.offset)
			if at < 0 {
				m.t.Fatalf("offset %d was handed out after it was consumed", it.offset)
			}
			m.unconsumed = slices.Delete(m.unconsumed, at, at+1)
		}
	}
	m.cache.settleLocked(b, time.Second, time.Now())
}

func (m *cacheModel) seek() {
	obsolete := m.cache.position(m.q)
	m.next, m.unconsumed = m.random.Int64N(100), nil
	m.cache.seek(m.q, m.next, true)
	m.cache.put(m.q, obsolete, []*Message{{QueueOffset: obsolete.offset}}, obsolete.offset+1)
}

func (m *cacheModel) check() {
	want := m.next
	if len(m.unconsumed) > 0 {
		want = m.unconsumed[0]
	}
	if got, _ := m.cache.progress(m.q); got.offset != want {
		m.t.Fatalf("the offset to commit is %d, want %d", got.offset, want)
	}
}

func (m *cacheModel) step() {
	switch n := m.random.IntN(40); {
	case n < 8:
		m.pull()
	case n < 22:
		m.take()
	case n < 36 && len(m.taken) > 0:
		m.settle(true)
	case n == 39:
		m.seek()
	default:
		synctest.Sleep(time.Second)
	}
}

func TestCacheCommitsExactlyTheConsumedPrefix(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			m := &cacheModel{
				t: t, random: rand.New(rand.NewPCG(seed, 1)), cache: &cache{ordered: seed%2 == 0, notify: func() {}},
				q: &processQueue{ctx: context.Background(), changed: make(chan struct{}, 1)},
			}
			m.cache.add(m.q, 0, true, false)
			for range 300 {
				m.step()
				m.check()
			}
			time.Sleep(2 * time.Second)
			for m.take() || len(m.taken) > 0 {
				m.settle(false)
				m.check()
			}
			if len(m.unconsumed) > 0 || m.q.bytes != 0 || m.q.unconsumed != 0 || m.cache.budget.total() != 0 {
				t.Errorf("seed %d: offsets %v were never handed out; %d bytes remain", seed, m.unconsumed, m.q.bytes)
			}
		})
	}
}
