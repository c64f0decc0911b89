package client

import (
	"context"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
)

// A QueueEpoch names the history of a queue up to an offset. Keep it with the offset; it can be stored as JSON.
// The zero value agrees with every history.
type QueueEpoch = queueepoch.Epoch

// A CheckedPull is the result of PullChecked.
type CheckedPull struct {
	PullResult
	Epoch QueueEpoch // of Next

	// Checked says that the broker has compared the request's epoch with the queue. Apache's broker does not.
	Checked bool
	// Diverged says that the queue has lost messages before the request's offset. Those from Next on are new.
	Diverged bool
	// Reset says that an operator has moved the group to Next.
	Reset bool
}

// PullChecked is Pull with the check that consumers make, for a caller that stores its own position. It tells a queue
// that has lost messages and reused their offsets from one that is intact, or whose replica is only behind.
func (c *Client) PullChecked(ctx context.Context, r PullRequest, epoch QueueEpoch) (CheckedPull, error) {
	r.epoch = protocol.Some(epoch)
	result, err := c.Pull(ctx, r)
	if err != nil {
		return CheckedPull{}, err
	}
	pull := CheckedPull{
		PullResult: result, Epoch: result.epochAfter(epoch), Checked: result.epoch.Present,
		Diverged: result.remark == queueepoch.RemarkDiverged,
		Reset:    result.Status == PullOffsetIllegal && isReset(position{offset: r.Offset}, result),
	}
	if pull.Reset {
		pull.Epoch = result.epoch.Value
	}
	return pull, nil
}
