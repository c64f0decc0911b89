package node

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"os"

	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/observe/version"
)

// openConsole creates the console and mounts it on the admin listener.
func (n *Node) openConsole(c *configs.Config) {
	host, _ := os.Hostname() // only for display
	replicated, _, isReplicated := c.Replicated()
	n.console = console.New(console.Options{
		Version: version.Get().Version, Host: host, Roles: c.Roles, Replicated: isReplicated || c.Has(configs.RoleController),
		Access: n.auth.control, Sidecar: &n.sidecar, Broker: &n.broker, Logger: n.log.With("part", "console"),
		Cluster: c.Broker.Cluster, Report: n.monitor.Report, Summary: n.monitor.Summary, Values: n.options.Loader.Values,
		Replicas: func() console.Replicas { return n.replicas(replicated) },
		Unavailable: func(store string) error {
			if isReplicated && store == replicated {
				return storestatus.NotServing(new(n.replication.status()))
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
		Hosts: httpguard.Hosts{Allowed: input.AllowedHosts, Key: "sidecar.inputs.http.allowed_hosts"}, IsInput: true,
	})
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
