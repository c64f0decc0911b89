package jetstream

import (
	"cmp"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/upstream/forward"
)

// This file tells which message ids a stream remembers. The server drops an id after the duplicate window, by its
// own clock. At a start it rebuilds the ids from the messages that it still holds (rebuildDedupe in nats-server).

// stamp completes a description that has just arrived.
func (c *natsConn) stamp(info *streamInfo) {
	info.received = time.Now()
	info.Time = cmp.Or(info.Time, info.received) // servers before 2.10 do not tell their time
	switch leader := info.Cluster; {
	case leader == nil:
	case leader.Leader == c.nc.ConnectedServerName():
		info.process = xxhash.Sum64String(c.nc.ConnectedServerId()) // random for each start
	case leader.LeaderSince != "":
		info.process = xxhash.Sum64String(leader.Leader + leader.LeaderSince)
	}
	c.s.latest.Store(info)
}

// now returns a moment before the stream can store the next message. After a suspend it is too early, until the
// next description arrives.
func (c *natsConn) now() (now forward.Stamp) {
	if info := c.s.latest.Load(); info != nil {
		elapsed := time.Since(info.received)
		now.Time, now.Process = info.Time.Add(elapsed-elapsed/1000).UnixMilli(), info.process // the clocks may drift
	}
	if c.described.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		now.Sequence = max(c.highest, c.s.info.Load().State.LastSequence)
	}
	return now
}

// recall returns what a stream remembers. current means that no inspection has failed since the description.
func (i *streamInfo) recall(current bool) (r forward.Recall) {
	if i == nil {
		return r
	}
	// The monotonic clock stops during a suspend, and the wall clock can be set back.
	elapsed := max(time.Since(i.received), time.Since(i.received.Round(0)))
	r.Now.Time, r.Window = i.Time.Add(elapsed).UnixMilli(), i.Config.Duplicates
	if current {
		r.Now.Process = i.process
	}
	if state := i.State; current || i.keepsMessages() {
		if r.KeptFrom = state.LastSequence + 1; state.Messages == r.KeptFrom-state.FirstSequence {
			r.KeptFrom = state.FirstSequence
		}
	}
	return r
}

// describeAgain returns the name and a new description of the stream that takes the subject, or a nil description.
func (p *publication) describeAgain() (name string, info *streamInfo) {
	name, err := p.c.streamOf(p.ctx, p.subject)
	switch {
	case err != nil:
	case p.s.o.Stream == "":
		if info = new(streamInfo); p.c.call(p.ctx, "STREAM.INFO."+name, struct{}{}, info) == nil {
			p.c.stamp(info)
			return name, info
		}
	case !p.c.silent.Load() && p.s.inspect(p.ctx, p.c) == nil && p.c.described.Load():
		return name, p.s.info.Load()
	}
	return name, nil
}

// recall returns what the stream remembers after the batch. It asks only if messages are in doubt.
func (p *publication) recall() forward.Recall {
	if p.doubt.To > 0 {
		if _, info := p.describeAgain(); info != nil {
			return info.recall(true)
		}
	}
	return cmp.Or(p.s.info.Load(), p.found.info).recall(p.c.described.Load())
}
