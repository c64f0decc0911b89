package streams

import (
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
)

// GaveUp reports whether a gap record shows that a stored message was not sent to an upstream. Of a
// range that also has other messages, only the first and the last are known.
func (t *Table) GaveUp(upstream string, m *message.Message) bool {
	at := m.QueueOffset
	return slices.ContainsFunc(t.ledger.read().Gaps, func(g Gap) bool {
		if g.Upstream != upstream || g.Queue != m.QueueID || g.Topic != m.Topic || g.Former || g.Cause == UpstreamLost || g.Arrived > 0 {
			return false
		}
		return g.From <= at && at < g.To && (g.Count == g.To-g.From || at == g.From || at == g.To-1)
	})
}
