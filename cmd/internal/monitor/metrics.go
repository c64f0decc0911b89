package monitor

import (
	"io"
	"net/http"

	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
)

func (m *Monitor) metricsHandler(from *Sources) http.Handler {
	return exposition.Handler(func(w io.Writer) error {
		return m.report(from, brokerstats.Lag|brokerstats.Ages|brokerstats.Traffic).writeMetrics(w, from.Collectors)
	})
}

func (r *Report) writeMetrics(w io.Writer, collectors []func(metrics.Series)) error {
	if r.Sidecar != nil {
		if err := r.withSidecar().WriteMetrics(w); err != nil {
			return err
		}
	} else if routes := r.Forwarding(); routes != nil {
		if err := routes.WriteMetrics(w); err != nil {
			return err
		}
	}
	return exposition.Write(w, func(s metrics.Series) {
		r.collect(s)
		for _, collect := range collectors {
			collect(s)
		}
	})
}

// collect writes all series but the sidecar's.
func (r *Report) collect(s metrics.Series) {
	if r.Sidecar == nil {
		r.Health.Collect(s)
	}
	for _, role := range r.Roles {
		s.With("role", role).Flag("role_ready", r.notReady[role] == nil, "1 while /readyz?role= passes for the role.")
	}
	if r.Broker != nil {
		const prefix = "broker_"
		storestatus.Collect(s, prefix, storestatus.Spool(r.Broker.Spool), r.Broker.Memory, r.BrokerReplication)
		r.brokerReading.Collect(s.Prefixed(prefix))
	}
	if r.Controller != nil {
		collectController(s, r.Controller)
	}
	if r.Gateway != nil {
		r.Gateway.Collect(s)
	}
	if n := r.Namesrv; n != nil {
		s.Count("namesrv_brokers", int64(n.Brokers), "Registered brokers, masters and slaves.")
		s.Count("namesrv_topics", int64(n.Topics), "Topics that have a route.")
		s.Count("namesrv_connections", int64(n.Connections), "Open connections of clients and brokers.")
	}
}
