package consume

import (
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// commits checks and stores the offsets that clients commit, on their own (15) or with a pull.
type commits struct {
	offsets *offsets.Table
	clients *clients.Table
	history *queueHistory
	missed  *missed.Table
}

// beyondEnd reports whether committing an offset would make a group skip messages that are not stored yet.
func (c *commits) beyondEnd(q *spool.Queue, offset int64) bool {
	return offset > q.DispatchedMax() && !c.history.mayReach(q, offset)
}

// mayBeLost reports whether an offset is beyond the end, but could be one that the queue has had before a loss.
// A pull that commits it is served without the commit, so that the consumer can be redirected.
func (c *commits) mayBeLost(q *spool.Queue, offset int64) bool {
	return c.beyondEnd(q, offset) && offset <= offsets.MaxOffset
}

// store commits the offset of a request that has the given epoch. One from another history of the queue counts only
// up to the divergence.
func (c *commits) store(conn *remoting.Conn, req *protocol.Command, epoch protocol.Opt[queueepoch.Epoch], group string, q *spool.Queue, offset int64) error {
	if at, diverged := c.history.divergence(q, epoch.Value); diverged {
		offset = min(offset, at)
	}
	if c.beyondEnd(q, offset) {
		return protocol.Errorf(protocol.InvalidParameter, "cannot commit offset %d of queue %d of %s for %s: the queue ends at %d",
			offset, q.ID(), q.Topic(), group, q.Max())
	}
	by := offsets.Committer{Reset: epoch.Value.Reset}
	if epoch.Present {
		_, rewind := req.Fields.Get(queueepoch.FieldRewind)
		by.ForwardOnly = !rewind
	} else if g, ok := c.clients.GroupOf(conn, group); ok && pushesInCluster(g) {
		by.Member = conn.ID() // pull consumers and tools seek by committing
	}
	c.missed.Subscribe(q.Topic(), group)
	return c.offsets.Commit(by, q.Topic(), group, q.ID(), offset)
}

// pushesInCluster reports whether a group has push consumers that share its offsets.
func pushesInCluster(g *clients.Group) bool {
	return g.ConsumeType == protocol.ConsumePassively && g.MessageModel == protocol.Clustering
}
