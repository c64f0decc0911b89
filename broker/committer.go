package broker

import (
	"runtime"
	"sync"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// maxDeferredBytes bounds the records of a burst that the committer responds to, and so its responses.
	maxDeferredBytes = 1 << 20
	// keptResponseBytes bounds the buffer that an idle committer keeps.
	keptResponseBytes = 128 << 10
)

// A committer waits for the commit of appended bursts and responds to them, while their connections
// read further requests. One goroutine serves all connections, so a flush wakes only that one.
// The goroutine runs only while there are bursts. The zero value is ready.
type committer struct {
	mu      sync.Mutex
	queue   []deferredBurst
	running bool

	// Only the goroutine uses these.
	group []deferredBurst
	out   remoting.Writer
}

type deferredBurst struct {
	remoting.Deferred
	stream *sendStream
	staged *staging
}

// deferrable reports whether an appended burst must wait for a commit, and its responses need no other
// wait: not for an upstream, not for the records of repeats, and not for memory.
func (s *staging) deferrable() bool {
	if s.repeats.len() > 0 || s.batch.Size() > maxDeferredBytes {
		return false
	}
	for i := range s.sends {
		if s.sends[i].Wanted == protocol.LevelUpstream {
			return false
		}
	}
	_, waits := s.commitRule()
	return waits
}

func (c *committer) add(b deferredBurst) {
	c.mu.Lock()
	c.queue = append(c.queue, b)
	start := !c.running
	c.running = true
	c.mu.Unlock()
	if start {
		go c.run()
	}
}

// run responds to one group after another. All bursts of a group are appended before its first wait,
// so that one flush covers them.
func (c *committer) run() {
	for c.nextGroup() {
		for i := range c.group {
			b := &c.group[i]
			b.Respond(&c.out, func(w *remoting.Writer) { b.stream.complete(b.staged, w) })
		}
		clear(c.group)
		runtime.Gosched() // connections that are ready to run join the next flush
	}
}

// nextGroup takes the queue. If that is empty, the goroutine must end without touching c again.
func (c *committer) nextGroup() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.group, c.queue = c.queue, c.group[:0]
	if c.running = len(c.group) > 0; !c.running && cap(c.out.Buf) > keptResponseBytes {
		c.out.Buf = nil
	}
	return c.running
}
