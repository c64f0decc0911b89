package configs

import (
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
)

// Gateway is the listener through which sidecars reach all name servers and brokers of a cluster.
type Gateway struct {
	// Listen address, on a node with a name server or a broker. Empty disables the gateway.
	Listen string `koanf:"listen"`
	// With a certificate, the port serves `wss://` and `tls://`. Without, it serves `ws://`, for a reverse proxy that ends TLS.
	TLS TLS `koanf:"tls"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
	// File with the certificate authority and its key, from `sluice init`. It lets edges join, and replaces a missing `tls` of the gateway, the name server and the broker. The hosts of a core then use TLS among themselves, so each needs the file.
	Authority string `koanf:"authority" format:"path"`
	// Addresses at which edges reach the gateways, as a list or separated by commas. Tokens carry them.
	Advertise string `koanf:"advertise" join:","`
}

// Addresses returns the elements of Advertise.
func (g *Gateway) Addresses() []string {
	return strings.FieldsFunc(g.Advertise, func(r rune) bool { return r == ',' || r == ' ' })
}

func (k *checker) gateway() {
	g := &k.c.Gateway
	k.tls("gateway.tls", g.TLS)
	if g.Listen == "" {
		return
	}
	k.listen("gateway.listen", g.Listen)
	k.addresses("gateway.advertise", g.Addresses())
	if a := &k.c.Access; g.Authority != "" && (!a.Authentication || a.Admin.User+a.Inner.User == "") {
		k.failf("gateway.authority", "needs access.authentication and access.admin; without them, clients can do everything without joining")
	}
	witness := k.c.Cluster.Declared() && !k.c.Has(RoleSidecar) // it shares the members' file
	if !k.c.Has(RoleNamesrv) && !k.c.Has(RoleBroker) && !witness {
		k.failf("gateway.listen", "needs the role namesrv or broker; a sidecar names a gateway in its upstream's url")
	}
}

// rocketMQAddresses checks that a RocketMQ upstream has either name servers or gateways.
func (k *checker) rocketMQAddresses(key string, u Upstream) {
	k.addresses(key+".namesrv", u.Namesrv)
	if err := k.c.tokenErrors[key+".token"]; err != nil {
		k.failf(key+".token", "%s", err)
		return
	}
	if slices.Contains(k.c.unread, key+".token") || u.Token != "" && !k.joinToken(key+".token", u) {
		return
	}
	if u.URL == "" {
		switch {
		case len(u.Namesrv) > 0:
		case k.c.Origin(key+".kind") == inferredOrigin:
			k.failf(key, "has no address; give it a url, a namesrv or a token; %s", enroll.MountAdvice(k.c.Data))
		default:
			k.failf(key+".namesrv", "must be given for kind rocketmq, unless url names a gateway or there is a token; %s", enroll.MountAdvice(k.c.Data))
		}
		return
	}
	urls, err := gateway.ParseURLs(u.URL)
	switch {
	case len(u.Namesrv) > 0:
		k.failf(key+".url", "want namesrv or url, not both")
	case err != nil:
		k.failf(key+".url", "%s", err)
	case (u.TLS != ClientTLS{}) && slices.ContainsFunc(urls, func(g gateway.URL) bool { return !g.Encrypted }):
		k.failf(key+".url", "ws:// is not encrypted, so the keys in tls have no effect; use wss://")
	case urls[0].Enrolled && (u.TLS != ClientTLS{} || u.Login().User != ""):
		k.failf(key+".url", "an edge that has joined uses its own certificate, so tls and user have no effect; remove them")
	}
}

// joinToken reports whether the token of a RocketMQ upstream is valid.
func (k *checker) joinToken(key string, u Upstream) bool {
	token, err := enroll.ParseToken(u.Token)
	switch id := k.c.Sidecar.EdgeID; {
	case err != nil:
		k.failf(key, "%s", err)
	case !gateway.IsEnrolled(u.URL) || len(u.Namesrv) > 0:
		k.failf(key, "has the address of the core; remove namesrv, and remove url unless it begins with sluice://")
	case id != "" && token.Edge != "" && id != token.Edge:
		k.failf(key, "is for edge %s, but sidecar.edge_id is %s", token.Edge, id)
	default:
		return true
	}
	return false
}

// completeUpstreams takes a missing url from a token or the identity, lets namesrv and url replace each other if they
// come from different sources, and lets a URL that implies TLS enable it.
func (c *Config) completeUpstreams(expansions map[string]expansion, outside bool) {
	for _, f := range c.forwardings() {
		c.completeUpstreamsOf(f, expansions, outside)
	}
}

func (c *Config) completeUpstreamsOf(f Forwarding, expansions map[string]expansion, outside bool) {
	for name, u := range f.Upstreams {
		key := f.UpstreamKey(name)
		url := c.Origin(key + ".url").Source
		if u.URL == "" {
			url = c.Origin(key + ".token").Source
		}
		if u.Kind == KindRocketMQ {
			c.overrideLogin(key, &u)
		}
		if u.Kind == KindRocketMQ && f.Role == RoleSidecar {
			c.completeEnrollment(key+".token", &u, expansions[key+".token"], outside)
		}
		if u.Kind == KindRocketMQ && u.URL != "" && len(u.Namesrv) > 0 {
			switch namesrv := c.Origin(key + ".namesrv").Source; {
			case url > namesrv:
				u.Namesrv = nil
			case url < namesrv:
				u.URL = ""
			}
		}
		if u.Kind == KindRocketMQ && f.Role == RoleSidecar && u.URL != "" {
			c.lingerByDefault(key, &u)
		}
		if u.Kind == KindPostgres {
			c.completePostgres(key, &u)
		}
		if encryptedURL.MatchString(u.URL) && u.TLS.CA+u.TLS.Cert != "" && !c.given(key+".tls.enabled") {
			u.TLS.Enabled = true
		}
		f.Upstreams[name] = u
	}
}

// encryptedURL has the schemes of all kinds, so that one of another kind causes no second error.
var encryptedURL = regexp.MustCompile(`^\s*(?i:wss|tls|https|mqtts|ssl|sasl_ssl)://`)
