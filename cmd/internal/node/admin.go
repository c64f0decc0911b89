package node

import (
	"context"
	"crypto/tls"
	"net/http"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

const (
	adminConnections = 256         // that are served at once
	adminTimeout     = time.Minute // for a client to send a request, or to read a response
)

// openAdmin binds the admin listener, if there is one. Unlike the other parts it serves at once, because a
// liveness probe that failed during a long recovery would restart the process again and again.
// It is a dependency, so probes also get responses while the roles stop.
func (n *Node) openAdmin(c *configs.Config) error {
	if c.Admin.Listen == "" {
		return nil
	}
	tlsConfig, err := n.certs.ServerConfig(c.Admin.TLS)
	if err != nil {
		return err
	}
	handler := http.HandlerFunc(n.serveAdmin)
	if c.Admin.TLS.ClientCA != "" {
		tlsConfig.ClientAuth, handler = tls.RequestClientCert, requireCertificate(handler)
	}
	handler = httpguard.ApplyRule(n.hostRules.of("admin"), handler, func(w http.ResponseWriter, _ *http.Request, err *protocol.Error) {
		httpguard.Reject(w, http.StatusForbidden, err)
	})
	listener, err := sockets.OrSystem(n.options.Network).Listen(c.Admin.Listen)
	if err != nil {
		return err
	}
	n.addListener(Admin, listener.Addr().String())
	n.mountAdmin()

	serving, stop := context.WithCancel(context.Background())
	server := httpguard.NewServer(serving, httpguard.Options{
		Handler: handler, Conns: &httpguard.Conns{Limit: adminConnections}, TLS: tlsConfig,
		Hosts:   httpguard.Hosts{Allowed: c.Admin.AllowedHosts, Key: "admin.allowed_hosts"},
		Timeout: adminTimeout, Logger: n.log.With("listener", Admin),
	})
	served := make(chan error, 1)
	go func() { served <- server.Serve(serving, listener) }()
	wait := sync.OnceValue(func() error {
		defer server.Close()
		return <-served
	})
	n.closers = append(n.closers, func() error { stop(); return wait() })
	n.supervisor.addDependency("admin listener", func(ctx context.Context) error {
		defer context.AfterFunc(ctx, stop)()
		return wait()
	})
	return nil
}

// requireCertificate rejects clients without a certificate, except for probes: Kubernetes's cannot present one.
func requireCertificate(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.TLS != nil && len(r.TLS.PeerCertificates) > 0:
			next.ServeHTTP(w, r)
		case r.URL.Path == "/healthz" || r.URL.Path == "/readyz":
			next.ServeHTTP(httpguard.Bodiless(w), r)
		default:
			httpguard.Reject(w, http.StatusForbidden, protocol.Errorf(protocol.NoPermission, "this listener requires a client certificate"))
		}
	}
}

// mountAdmin adds the monitoring routes of the control API, and none of its operator calls.
func (n *Node) mountAdmin() {
	gate := httpguard.Gate{
		Check: n.mayWatch, WantsCredentials: func() bool { return n.auth.control.Authenticates() }, Refuse: refuseWatcher,
		MayReadAll: n.mayReadAll, Values: n.options.Loader.Values,
	}
	n.admin.Handle("GET /healthz", gate.Probe(&n.routes))
	n.admin.Handle("GET /readyz", gate.Probe(&n.routes))
	n.admin.Handle("GET /v1/status", gate.Private(&n.routes))
	n.admin.Handle("GET /metrics", gate.Private(&n.routes))
	n.admin.Handle("GET /{$}", http.RedirectHandler("/console/", http.StatusFound))
	httpguard.RejectUnknown(&n.admin, func(*http.Request) string {
		return "the admin listener serves GET /healthz, /readyz, /v1/status, /metrics and /console/; " +
			"send messages to a sidecar's HTTP input, with POST /v1/topics/TOPIC/messages"
	})
}

func (n *Node) serveAdmin(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if n.opened.Load() {
		n.admin.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if r.URL.Path != "/healthz" {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = w.Write([]byte(`{"status":"starting","reason":"the stores are being opened"}` + "\n")) // fails when the client has gone
}

// mayWatch returns why a visitor may not read status and metrics, or nil. This host needs no password.
func (n *Node) mayWatch(r *http.Request) error {
	v := httpguard.VisitorOf(r)
	if v.Near {
		return nil
	}
	if err := n.auth.control.SignInThrottled(v.Tries, access.Login{Name: v.User, Password: v.Password}, v.Addr.Addr()); err != nil {
		return err
	}
	// Metrics name topics, groups and edges, so they need the right that the console's overview needs.
	if err := n.auth.control.MayRequest(v.User, v.Addr.Addr(), protocol.GetBrokerRuntimeInfo, "", ""); err != nil {
		return err
	}
	return nil
}

// mayReadAll reports whether a visitor may read all messages. Unlike mayWatch, it needs a password on this host too.
func (n *Node) mayReadAll(r *http.Request) bool {
	v, users := httpguard.VisitorOf(r), n.auth.control
	if v.User == "" {
		return !users.Authenticates()
	}
	login := access.Login{Name: v.User, Password: v.Password}
	return users.SignInThrottled(v.Tries, login, v.Addr.Addr()) == nil && users.MayReadAll(v.User, v.Addr.Addr())
}

func refuseWatcher(w http.ResponseWriter, r *http.Request, err error) {
	status := http.StatusForbidden
	if httpguard.VisitorOf(r).User == "" {
		status = http.StatusUnauthorized
	} else if protocol.AsError(err).Code == protocol.SystemBusy {
		status = http.StatusTooManyRequests
	}
	httpguard.Reject(w, status, protocol.AsError(err))
}

// addCollector adds series to the node's metrics. Call it while the node opens. collect runs for each
// scrape, and must not wait for a disk or a peer.
func (n *Node) addCollector(collect func(metrics.Series)) {
	n.monitor.Sources.Collectors = append(n.monitor.Sources.Collectors, collect)
}
