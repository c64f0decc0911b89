package lanes

import (
	"cmp"
	"context"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// This file supplies the messages from which a sender chooses a probe: a long batch, and one distant message. A read error only
// costs the probe. The track meets it when it gets there.

const (
	// The size of that batch.
	probeReach, probeReachBytes = 4096, 1 << 20
	// maxScanned bounds the messages that one search for a distant message reads.
	maxScanned = 1 << 17
)

// addDistant appends the message that the sender's forward.Lookahead selects, if there is one. It gets no fate.
//
// A track that has no message left, and for which the other one waits, borrows a message of that, which sends it again later.
func (f *forwarder) addDistant(ctx context.Context, t *transmission, b *buffer) {
	at := f.findDistant(t, b, t.track)
	if at == 0 && f.holdsUpOtherTrack(t) && !hasCandidate(b.out[1:], f.lookahead[t.track]) {
		at = f.findDistant(t, b, otherOf(t.track))
		t.borrowed = at
	}
	if at == 0 {
		return
	}
	m, _ := f.readOne(at)
	if m == nil {
		return
	}
	fate, err := f.fateOnTrack(ctx, t, m, f.lane.set.o.Letters.Concerns(f.lane.upstream, f.queue.Topic()))
	if err != nil || fate != outgoing {
		return
	}
	for len(b.out) > 1 && b.out[len(b.out)-1].QueueOffset > at { // offsets must rise
		b.out = b.out[:len(b.out)-1]
	}
	reserve := func(bytes int) bool { return bytes <= t.limit.Bytes || t.enlarge(b.bytes+bytes) }
	if b.add(m, t.route.Transform, &t.corrections, f.lane.set, reserve) == nil && t.admit(b, false, compressionOf(t.policy)) && f.overtaking != nil {
		track := f.trackOf(m)
		f.overtaking.reach[track] = max(f.overtaking.reach[track], at+1)
	}
}

func otherOf(track int) int { return mainTrack + liveTrack - track }

func (f *forwarder) holdsUpOtherTrack(t *transmission) bool {
	if t.track == liveTrack {
		return f.cursor.Offset() >= t.from
	}
	return f.live != nil && f.overtaking.newest.full()
}

func hasCandidate(ms []message.Message, ahead *forward.Lookahead) bool {
	for i := range ms {
		if !ahead.Tried[ms[i].QueueOffset] {
			return true
		}
	}
	return false
}

// findDistant returns the offset of a message of a track that the batch lacks, or 0.
func (f *forwarder) findDistant(t *transmission, b *buffer, track int) int64 {
	ahead, rest := f.lookahead[t.track], span{from: t.to, to: f.probeEnd()}
	if track != t.track {
		rest.from = max(b.out[0].QueueOffset+1, f.live.Offset())
	}
	fits := func(offset int64, properties []byte, body bodyfield.Body) bool {
		return offset >= rest.from && !ahead.Tried[offset] && f.stretch(offset, openEnd).in.track(properties) == track && t.route.wantsContent(properties, body) &&
			!f.sweeps[t.track].supersedes(offset, properties, body)
	}
	if t.policy.Poison == streams.BlockKey { // only the first message of a key may go, and those on the way hide their keys
		keys, last := make(keyMap, keyMapBytes), int64(0)
		first := f.findFirst(span{from: t.from, to: rest.to}, func(offset int64, properties []byte, body bodyfield.Body) bool {
			key, _ := message.Property(properties, t.policy.OrderingKey)
			if !keys.has(key) && fits(offset, properties, body) {
				last = offset
			}
			keys.add(key)
			return last == offset && offset >= ahead.From
		})
		return cmp.Or(first, last)
	}
	if at := f.findFirst(span{from: max(rest.from, ahead.From), to: rest.to}, fits); at != 0 {
		return at
	}
	return f.findLast(span{from: rest.from, to: min(rest.to, ahead.From)}, fits)
}

// findFirst returns the first offset in s whose message fits, or 0.
func (f *forwarder) findFirst(s span, fits func(offset int64, properties []byte, body bodyfield.Body) bool) (found int64) {
	var err error
	for start := s.from; !s.empty() && s.from-start < maxScanned && found == 0 && err == nil; {
		s.from, err = f.scan(s, func(offset int64, properties []byte, body bodyfield.Body) {
			if found == 0 && fits(offset, properties, body) {
				found = offset
			}
		})
	}
	return found
}

// findLast returns the last offset in s whose message fits, or 0.
func (f *forwarder) findLast(s span, fits func(offset int64, properties []byte, body bodyfield.Body) bool) (found int64) {
	for size := int64(1); !s.empty() && size < maxScanned && found == 0; size *= 2 {
		f.findFirst(span{from: max(s.from, s.to-size), to: s.to}, func(offset int64, properties []byte, body bodyfield.Body) bool {
			if fits(offset, properties, body) {
				found = offset
			}
			return false
		})
		s.to -= size
	}
	return found
}

// probedValues are the stored probes of a latest-wins queue. Older values of their keys must not follow them. A restart forgets
// them, but then sends the probes again too, so the newest value still arrives last.
type probedValues struct {
	cursor *spool.Cursor
	newest newest
	to     int64 // offset of the furthest
}

func (v probedValues) supersede(p *streams.Policy, m *message.Message) bool {
	if m.QueueOffset >= v.to || p.Order != streams.LatestWins {
		return false
	}
	return v.newest.supersedes(keySourceOf(p).of(m), m.QueueOffset)
}

// noteProbed records a probe among the probedValues. p may be nil.
func (f *forwarder) noteProbed(t *transmission, p *forward.Probed) {
	if p == nil || !p.Stored || t.policy.Order != streams.LatestWins {
		return
	}
	if f.probed.to <= f.cursor.Offset() {
		f.probed = probedValues{cursor: f.cursor, newest: newest{}}
	}
	m, _ := f.readOne(p.Offset)
	if m != nil {
		f.probed.newest.note(keySourceOf(t.policy).of(m), p.Offset)
		f.probed.to = max(f.probed.to, p.Offset)
	}
}
