package configs

// HTTP is the listener for applications that send to a core and read from it over HTTP.
type HTTP struct {
	// Listen address, by convention with port 9890. Empty disables the listener. The users and rules of `access` apply.
	Listen string `koanf:"listen"`
	// Host names under which browsers may use the port, as in `admin.allowed_hosts`.
	AllowedHosts []string `koanf:"allowed_hosts"`
	// With a certificate, the port serves HTTPS only. Without one, a port beyond loopback uses `broker.tls`, or else a
	// certificate from `gateway.authority`.
	TLS TLS `koanf:"tls"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// InheritsTLS reports whether the listener is secured as the broker's is.
func (h *HTTP) InheritsTLS() bool { return h.TLS.Cert == "" && isRemote(h.Listen) }

func (k *checker) http() {
	c, h := k.c, &k.c.HTTP
	k.tls("http.tls", h.TLS)
	k.hosts("http.allowed_hosts", h.AllowedHosts)
	if h.Listen == "" {
		return
	}
	k.listen("http.listen", h.Listen)
	switch {
	case !c.Has(RoleBroker) && c.Cluster.Declared(): // a witness shares the members' file
	case !c.Has(RoleBroker):
		k.failf("http.listen", "needs the role broker; a sidecar's HTTP input is sidecar.inputs.http.listen")
	case len(c.Broker.Namesrv) == 0:
		k.failf("http.listen", "needs a name server in broker.namesrv, at which it finds the broker groups")
	case c.Access.Authentication && h.InheritsTLS() && c.Broker.TLS.Cert == "" && c.Gateway.Authority == "":
		k.failf("http.listen", "%s is beyond loopback, where a password needs TLS; set http.tls.cert and http.tls.key, or listen on 127.0.0.1", h.Listen)
	}
}
