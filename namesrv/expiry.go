package namesrv

import (
	"context"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// expireSilent looks for silent brokers after every interval until ctx ends. The interval
// may change.
func expireSilent(ctx context.Context, routes *RouteTable, interval func() time.Duration, log *slog.Logger) error {
	for wake.Sleep(ctx, wake.Until(interval())) {
		for _, l := range routes.Expire(time.Now()) {
			log.Warn("broker unregistered after its timeout", "cluster", l.Cluster,
				"broker", l.Name, "id", l.ID, "addr", l.Addr, "silent", l.Silent.Round(time.Millisecond))
		}
	}
	return nil
}
