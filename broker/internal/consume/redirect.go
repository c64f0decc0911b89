package consume

import (
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// A redirect tells a consumer to continue at another offset.
type redirect struct {
	to     int64
	remark string
	reset  int64 // the number of the last reset that the consumer knows after the redirect
}

// redirectOf reports whether a pull must not read from an offset: because the queue has another history than the
// consumer's, or because an operator has reset the group.
func (p *Puller) redirectOf(q *pull, offset int64) (r redirect, ok bool) {
	topic, group, id := q.queue.Topic(), q.group.Name, q.queue.ID()
	if q.epoch.Present {
		// The number is read first, so a later reset has another one and redirects the next pull.
		known, last := q.epoch.Value.Reset, p.offsets.LastReset(topic, group, id)
		missed := offsets.MissedReset(known, last)
		committed := int64(-1)
		if missed {
			committed, _ = p.offsets.Query(topic, group, id)
		} else if !p.history.standby {
			known, q.epoch.Value.Reset = last, last
		}
		if at, diverged := p.history.divergence(q.queue, q.epoch.Value); diverged {
			at = min(at, offset)
			if at == committed { // a start after a crash has rewound the group as well
				known = last
			}
			return redirect{at, queueepoch.RemarkDiverged, known}, true
		}
		if missed {
			return redirect{committed, queueepoch.RemarkReset, last}, true
		}
	}
	r = redirect{remark: queueepoch.RemarkReset, reset: q.epoch.Value.Reset}
	if q.unconsumed >= 0 && q.unconsumed < offset && p.offsets.ResetWaits(topic, group, id) {
		// Even if the consumer pulls from the new offset, it has earlier messages to drop.
		r.to, ok = p.offsets.Query(topic, group, id)
	} else if r.to, ok = p.offsets.Redirect(topic, group, id, offset); !ok {
		return p.afterLostEnd(q)
	}
	return r, ok
}

// afterLostEnd redirects one of Apache's push consumers that has consumed beyond the end of the queue. It has no
// epoch, but it never seeks, so the queue has lost messages. Continuing at the end would skip the new ones.
func (p *Puller) afterLostEnd(q *pull) (r redirect, ok bool) {
	if !p.commits.beyondEnd(q.queue, min(q.unconsumed, q.offset)) {
		return r, false
	}
	committed, _ := p.offsets.Query(q.queue.Topic(), q.group.Name, q.queue.ID())
	return redirect{to: min(max(committed, q.queue.Min()), q.queue.Max()), remark: queueepoch.RemarkDiverged}, true
}

// unconsumedOf returns the first offset that one of Apache's Java or Go push consumers has not consumed, or -1 for
// other clients. These two drop their cached messages when a pull is redirected.
func (p *Puller) unconsumedOf(h *protocol.PullMessageRequest, peer protocol.Peer) int64 {
	java := peer.Language == protocol.LanguageJava
	if h.SysFlag&protocol.PullCommitOffset != 0 && (java || peer.Language == protocol.LanguageGo) {
		return h.CommitOffset
	}
	if java && h.CommitOffset == 0 { // it sets the flag only above 0
		if g, ok := p.clients.GroupBytes(h.ConsumerGroup); ok && pushesInCluster(g) {
			return 0
		}
	}
	return -1
}

// appendRedirect appends the response that redirects a pull.
func (p *Puller) appendRedirect(dst []byte, q *pull, r redirect) []byte {
	if r.remark == queueepoch.RemarkDiverged {
		p.log.Warn("a consumer has read messages that the queue no longer has; it continues with those stored since",
			"group", q.group.Name, "topic", q.queue.Topic(), "queue", q.queue.ID(), "from", q.offset, "to", r.to)
	}
	q.groupCounts.SetPlace(q.queue.ID(), r.to)
	if q.epoch.Present {
		q.epoch.Value = p.history.epochAt(q.queue, r.to, nil)
		q.epoch.Value.Reset = r.reset
	}
	return appendPullResponse(dst, q, int32(protocol.PullOffsetMoved), r.remark, spool.ReadResult{Next: r.to, Min: q.queue.Min(), Max: q.queue.Max()})
}

// advanceEpoch makes the epoch of a pull cover the offsets before next.
func (p *Puller) advanceEpoch(q *pull, next int64, pulled *spool.Records) {
	if e := &q.epoch.Value; q.epoch.Present && e.End < q.queue.Clamp(next) {
		reset := e.Reset
		*e = p.history.epochAt(q.queue, next, pulled)
		e.Reset = reset
	}
}
