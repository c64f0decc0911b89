package clusteradmin

import (
	"context"

	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol"
)

// offsetOf returns the offset of a position in a queue. Only an explicit offset can be outside the queue.
func (s server) offsetOf(ctx context.Context, p timespan.Position, q QueueLag) (int64, error) {
	switch p.Kind {
	case timespan.First:
		return q.Min, nil
	case timespan.Last:
		return q.Max, nil
	case timespan.AtOffset:
		return p.Offset, nil
	}
	offset, err := s.offset(ctx, protocol.SearchOffsetByTimestamp, &protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: q.Queue, Timestamp: p.UnixMilli()})
	return min(max(offset, q.Min), q.Max), err
}

// resetTimestamp returns a position as the time of a reset request.
func resetTimestamp(p timespan.Position) int64 {
	if p.Kind == timespan.First || p.Kind == timespan.AtTime {
		return p.UnixMilli()
	}
	return -1
}
