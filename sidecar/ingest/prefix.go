package ingest

import (
	"context"
	"errors"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// PutPrefix is Put for messages that are together only by chance, and whose source can wait. It
// waits out rate limits, and takes fewer messages when they cannot be stored together. It returns
// how many of the first ones the result is about, at least one.
func (d *Door) PutPrefix(ctx context.Context, c Client, topic string, messages []Message) (int, []Stored, error) {
	for {
		stored, err := d.Put(ctx, c, topic, messages)
		switch wait := RetryAfter(err); {
		case wait > 0:
			if !wake.Sleep(ctx, wait) {
				return len(messages), nil, err
			}
		case err != nil && len(messages) > 1 && protocol.AsError(err).Code == protocol.MessageIllegal && !errors.Is(err, landing.ErrConflict):
			messages = messages[:len(messages)/2]
		default:
			return len(messages), stored, err
		}
	}
}
