package node

import (
	"context"
	"fmt"
	"net/http"

	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/sidecar"
)

// A forwarder is the part of a node that has its upstreams: a sidecar, or else the router of a broker.
type forwarder interface {
	Settings() sidecar.Settings
	Check(next sidecar.Settings) (effects []string, err error)
	Apply(next sidecar.Settings)
	RollBack(previous sidecar.Settings)
	Vitals(ctx context.Context, chosen func(upstream string) bool) map[string]error
	RetryNow()
}

// forwarder returns nil if the node has neither role, or is not the master of its store.
func (n *Node) forwarder() forwarder {
	if s := n.Sidecar(); s != nil {
		return s
	}
	if r := n.broker.Load().Router; r != nil {
		return r
	}
	return nil
}

// forwarderSettings returns the options that a reload can change. Its senders have not connected yet.
func (n *Node) forwarderSettings(c *configs.Config) (sidecar.Settings, error) {
	if c.Has(configs.RoleSidecar) {
		return n.sidecarSettings(c)
	}
	return n.routeSettings(c)
}

// routeSettings returns the part of forwarderSettings that a broker has too.
func (n *Node) routeSettings(c *configs.Config) (sidecar.Settings, error) {
	upstreams, err := n.newUpstreams(c)
	return sidecar.Settings{Lanes: laneRules(c), Upstreams: upstreams, DeadLetters: deadLetterSettings(c)}, err
}

// changesForwarder reports whether changes, which lead to c, concern forwarderSettings.
func changesForwarder(c *configs.Config, changes configs.Changes) bool {
	if c.Has(configs.RoleSidecar) {
		return changes.Touch(configs.RoleSidecar)
	}
	return c.Has(configs.RoleBroker) && changes.Touch(c.Forwarding().Keys()...)
}

// routerCalls are the paths of sidecar.Router.Control.
var routerCalls = []string{"/v1/upstreams", "/v1/upstreams/", "/v1/dlq", "/v1/dlq/", "/v1/gaps", "/v1/reconcile"}

// controlRouter passes a control call to the broker's router. A role change interrupts the call.
func (n *Node) controlRouter(w http.ResponseWriter, r *http.Request) {
	served := false
	n.broker.Use(r.Context(), func(ctx context.Context, b serving.Broker) {
		if served = b.Router != nil && b.Router.Control() != nil; served {
			defer interruptClient(ctx, w)()
			b.Router.Control().ServeHTTP(w, r.WithContext(ctx))
		}
	})
	if !served {
		control.Handle(func(*http.Request) (any, error) { return nil, n.routerAbsent() }).ServeHTTP(w, r)
	}
}

// routerAbsent returns why a broker cannot serve a call about its routes.
func (n *Node) routerAbsent() error {
	if n.replication == nil || n.Broker() != nil || len(n.replication.config.Load().Broker.Upstreams) == 0 {
		return control.Errorf(http.StatusNotFound, "this broker has no routes")
	}
	where := ""
	if s := n.replication.status(); s.Role == replica.Slave && s.Master != "" {
		where = fmt.Sprintf(", whose replication address is %s", s.Master)
	}
	return control.Errorf(http.StatusServiceUnavailable, "only a master that serves has the broker's routes; run the command at the master%s", where)
}
