package node

import (
	"context"
	"fmt"
	"net/http"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// A forwarder is the part of a node that has its upstreams: a sidecar, or else the router of a broker.
type forwarder interface {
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

// A change has the new settings of a forwarder.
type change interface {
	Check() (effects []string, err error)
	Apply()
	RollBack()
}

// roleChange is the change of a role whose settings are an S.
type roleChange[S any] struct {
	role interface {
		Check(next S) (effects []string, err error)
		Apply(next S)
		RollBack(previous S)
	}
	settings S
}

func (c roleChange[S]) Check() ([]string, error) { return c.role.Check(c.settings) }
func (c roleChange[S]) Apply()                   { c.role.Apply(c.settings) }
func (c roleChange[S]) RollBack()                { c.role.RollBack(c.settings) }

// changeOf returns the change that gives a forwarder the settings of next, and its upstreams. It reuses the senders
// for which keep is true.
func (n *Node) changeOf(f forwarder, next *configs.Config, keep func(name string, s forward.Sender) bool) (change, map[string]lanes.Upstream, error) {
	routes, err := n.routeSettings(next)
	if err != nil {
		return nil, nil, err
	}
	reuseSenders := func(current upstream.Settings) {
		for name, old := range current.Upstreams {
			if u, ok := routes.Upstreams[name]; ok && keep(name, old.Sender) {
				u.Sender = old.Sender
				routes.Upstreams[name] = u
			}
		}
	}
	if router, ok := f.(*upstream.BrokerRouter); ok {
		reuseSenders(router.Settings())
		return roleChange[upstream.Settings]{router, routes}, routes.Upstreams, nil
	}
	s := f.(*sidecar.Sidecar)
	reuseSenders(s.Settings().Settings)
	settings, err := n.sidecarSettings(next, routes)
	return roleChange[sidecar.Settings]{s, settings}, routes.Upstreams, err
}

// routeSettings returns the options of forwarding that both roles have. Its senders have not connected yet.
func (n *Node) routeSettings(c *configs.Config) (upstream.Settings, error) {
	upstreams, err := n.newUpstreams(c)
	s := upstream.Settings{Lanes: c.Forwarding().Routes, Upstreams: upstreams, DeadLetters: deadLetterSettings(c)}
	for name, u := range c.Forwarding().Upstreams {
		if u.Kind == configs.KindFile || agent.IsCore(u) {
			s.TakeFiles = append(s.TakeFiles, name)
		}
	}
	return s, err
}

// changesForwarder reports whether changes, which lead to c, concern the forwarder.
func changesForwarder(c *configs.Config, changes configs.Changes) bool {
	if c.Has(configs.RoleSidecar) {
		return changes.Touch(configs.RoleSidecar)
	}
	return c.Has(configs.RoleBroker) && changes.Touch(c.Forwarding().Keys()...)
}

// routerCalls are the paths of upstream.BrokerRouter.Control.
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
