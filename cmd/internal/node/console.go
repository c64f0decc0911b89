package node

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"os"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/httpguard"
	"github.com/sluicemq/sluice/internal/version"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/status"
)

// openConsole creates the console and mounts it on the admin listener. The roles fill its slots.
func (n *Node) openConsole(c *configs.Config) {
	host, _ := os.Hostname() // only for display
	replicated, _, isReplicated := c.Replicated()
	n.console = console.New(console.Options{
		Version: version.Get().Version, Host: host, Roles: c.Roles, Replicated: isReplicated || c.Has(configs.RoleController),
		Access: n.auth.control, Input: n.httpInput, Logger: n.log.With("part", "console"),
		Cluster: c.Broker.Cluster, Report: n.monitor.Report, Summary: n.monitor.Summary,
		Replicas: func() console.Replicas { return n.replicas(replicated) },
		Unavailable: func(store string) error {
			if isReplicated && store == replicated {
				return status.NotServing(new(n.replication.status()))
			}
			return errors.New("the node is stopping")
		},
	})
	n.admin.Handle("/console/", n.console.Handler(console.Listener{
		Hosts: httpguard.Hosts{Allowed: c.Admin.AllowedHosts, Key: "admin.allowed_hosts"},
	}))
	if c.Admin.Listen != "" || c.Has(configs.RoleSidecar) { // a reload can open the HTTP input
		n.supervisor.add("console", n.console.Run)
	}
}

// sidecarConsole returns the console for the sidecar's HTTP input.
func (n *Node) sidecarConsole(input *configs.HTTPDoor) http.Handler {
	return n.console.Handler(console.Listener{
		Hosts: httpguard.Hosts{Allowed: input.AllowedHosts, Key: "sidecar.doors.http.allowed_hosts"}, IsInput: true,
	})
}

// httpInput returns the HTTP input of the sidecar or of its standby, or nil.
func (n *Node) httpInput() *ingest.Door {
	if s := n.Sidecar(); s != nil {
		return s.HTTPInput()
	}
	if n.replication != nil && n.replication.standby != nil {
		return n.replication.standby.HTTPInput()
	}
	return nil
}

func (n *Node) replicas(store string) (r console.Replicas) {
	if n.replication != nil {
		r.Store, r.Replica = store, new(n.replication.status())
	}
	if n.controller != nil {
		r.Controller = new(n.controller.Status())
	}
	return r
}

// showSidecar returns the Run method of a sidecar that the console shows until it stops.
func (n *Node) showSidecar(s *sidecar.Sidecar) func(context.Context) error {
	return n.console.Sidecar.Hold(s.ConsoleSource(), s.Run)
}

// showBroker is showSidecar for a broker.
func (n *Node) showBroker(b *broker.Broker) func(context.Context) error {
	return n.console.Broker.Hold(console.Broker{Store: b.Queries(), Edges: b.Edges()}, b.Run)
}

// showBrokerStandby is showSidecar for the standby of a broker.
func (n *Node) showBrokerStandby(s *broker.Standby) func(context.Context) error {
	return n.console.Broker.Hold(console.Broker{Store: s.Queries()}, s.Run)
}

// ConsoleURL returns the console's address for a browser on this host, or "" if no listener can serve one.
func (n *Node) ConsoleURL() string {
	c := n.Config()
	for _, l := range []struct {
		name ListenerName
		tls  configs.TLS
	}{{Admin, c.Admin.TLS}, {SidecarHTTP, c.Sidecar.Doors.HTTP.TLS}} {
		addr, err := netip.ParseAddrPort(n.Addr(l.name))
		if addr.Addr().IsUnspecified() {
			addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), addr.Port())
		}
		if err != nil || !addr.Addr().IsLoopback() && !c.Access.Authentication {
			continue
		}
		u := url.URL{Scheme: "http", Host: addr.String(), Path: "/console/"}
		if l.tls.Cert != "" {
			u.Scheme = "https"
		}
		return u.String()
	}
	return ""
}
