package lanes

import (
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

const (
	// A smaller message, or a shorter attempt, costs the other topics little.
	minCutBytes, minCutTime = 16 << 10, time.Second
	maxCutPause             = time.Hour
)

// messageCutOff is reported when the link keeps breaking before a large message has passed. The message is tried ever more rarely.
var messageCutOff = health.Kind{Code: "message-cut-off", Severity: health.Degraded,
	Fix: "The message waits on disk. Provide a faster or steadier link, and run 'sluice upstream drain' to try at once. Send such data in smaller parts. " +
		"To let its queue go on without it, make it a dead letter."}

// A cutMessage is a large message during whose upload the link has broken. An attempt takes the link from all other
// topics until the next cut. So from the second cut on, messages of at least its size pause for twice the time that
// such attempts have taken in all. Their share of the link falls steadily, and a short trouble causes a short wait.
type cutMessage struct {
	forwarder     *forwarder
	offset, bytes int64
	wasted        time.Duration
	cutAt         time.Time
	retryAt       time.Time // zero after a single cut
}

// settled reports whether the message is no longer to be forwarded, for example because it has expired.
func (m *cutMessage) settled() bool {
	at := m.forwarder.snapshot()
	return at.cursor == nil || at.cursor.Offset() > m.offset || m.forwarder.lane.route.Load() == nil
}

func (t *transmission) carries(m *cutMessage) bool {
	return t.entry.client == m.forwarder && t.from == m.offset
}

// cutMessages are those of one upstream. They are guarded by the scheduler's lock.
type cutMessages []*cutMessage

// passed forgets the message of an acknowledged batch, and those that are no larger than it.
func (all *cutMessages) passed(t *transmission) {
	*all = slices.DeleteFunc(*all, func(m *cutMessage) bool { return t.carries(m) || m.bytes <= t.compressedBytes() || m.settled() })
}

// failed records a batch that has failed, if it is a large message that was cut off.
func (all *cutMessages) failed(t *transmission) {
	f, _ := t.entry.client.(*forwarder)
	large := f != nil && t.bytes > max(int64(t.limit.Bytes), minCutBytes)
	alone := t.outgoing == 1 || t.looksAhead // templates can make several messages exceed the limit
	took := time.Since(t.sentAt)
	if !large || !alone || t.sentAt.IsZero() || took < minCutTime || t.sender.Link == nil || !t.sender.Link.CutSince(t.sentAt) {
		return
	}
	wasted, repeated := took, false
	for _, m := range *all { // the large messages of many queues take turns
		wasted, repeated = wasted+m.wasted, repeated || m.cutAt.Before(t.sentAt) && m.bytes <= 2*t.bytes
	}
	if !slices.ContainsFunc(*all, t.carries) {
		*all = append(*all, &cutMessage{forwarder: f, offset: t.from, bytes: t.bytes})
	}
	m := (*all)[slices.IndexFunc(*all, t.carries)]
	m.cutAt, m.wasted = time.Now(), m.wasted+took
	if repeated {
		m.retryAt = m.cutAt.Add(min(2*wasted, maxCutPause))
	}
}

// pause returns how long a message of the given size must wait.
func (all cutMessages) pause(bytes int64) (wait time.Duration) {
	for _, m := range all {
		if bytes >= m.bytes && !m.settled() {
			wait = max(wait, time.Until(m.retryAt))
		}
	}
	return wait
}

func (all cutMessages) problems(upstream string) (found health.List) {
	for _, m := range all {
		if q := m.forwarder.queue; !m.retryAt.IsZero() && !m.settled() {
			found.Addf(messageCutOff, upstream+"/"+q.Topic(),
				"the link to %s keeps breaking before a message of %d bytes has passed (topic %s, queue %d, offset %d); its queue waits",
				upstream, m.bytes, q.Topic(), q.ID(), m.offset)
			found[len(found)-1].Command = m.forwarder.skipCommand(m.offset)
		}
	}
	return found
}
