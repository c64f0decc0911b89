package pop

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// GiveBack answers 200056, which operators send before they give a store to a broker that
// keeps popped messages in another way: all that is in flight is visible at once, and so in
// the groups' retry topics, where every broker finds it. The answer tells that it is.
func (s *Service) GiveBack(ctx context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	newest := s.inflight.hurry()
	for s.inflight.has(newest) {
		if !wake.Sleep(ctx, 10*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
	return handler.Result(s.Save())
}
