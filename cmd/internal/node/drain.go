package node

import (
	"cmp"
	"context"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// drainGrace is the time that a drain has to count the backlog after its context has ended.
const drainGrace = 2 * time.Second

// A drainScope returns the context of a drain that may take up to limit. It may end that context earlier.
type drainScope func(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc)

// delayStop returns the context on which the node's tasks run. With sidecar.drain_on_stop it outlives
// stopRequest by the drain, so all roles of the process, and an upstream among them, keep serving.
func (n *Node) delayStop(stopRequest context.Context) (context.Context, context.CancelFunc) {
	c := n.Config()
	limit := time.Duration(c.Sidecar.DrainOnStop)
	if limit == 0 || !c.Has(configs.RoleSidecar) {
		return context.WithCancel(stopRequest)
	}
	running, stop := context.WithCancel(context.WithoutCancel(stopRequest))
	n.supervisor.add("drain", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-stopRequest.Done():
			draining, cancel := n.drainScope(ctx, limit)
			defer cancel()
			context.AfterFunc(draining, func() { // in case the drain hangs on the disk
				wake.Sleep(running, drainGrace)
				stop()
			})
			n.drain(draining, limit)
			stop()
		}
		return nil
	})
	return running, stop
}

// drain forwards until nothing is undelivered, the rest needs an operator, or ctx ends. A replica that is not the master has none.
func (n *Node) drain(ctx context.Context, limit time.Duration) {
	s := n.Sidecar()
	if s == nil {
		return
	}
	n.monitor.Stopping()
	n.log.Info("draining before the stop", "within", limit)
	if left, err := s.Drain(ctx); err != nil {
		n.log.Warn("drain incomplete; undelivered messages stay in the store", "backlog", left, "reason", cmp.Or(context.Cause(ctx), err),
			"kinds", s.Status().Remaining().Counts)
		for _, u := range s.Status().Upstreams {
			for _, m := range u.Waiting.Messages {
				n.log.Warn("a message blocks its queue", "upstream", u.Name, "topic", m.Topic, "queue", m.Queue, "offset", m.Offset, "reason", m.Reason)
			}
		}
		return
	}
	n.log.Info("drained")
}
