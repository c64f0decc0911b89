package node

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/protocol/signature"
)

// ContactRoute is the control route that returns the node's Contact. Because of the password, only the control socket
// serves it: its callers are root or the node's user, who can read the node's secrets anyway.
const ContactRoute = "/v1/contact"

// A Contact tells a command on a node's host how to reach the node's cluster as its administrator.
type Contact struct {
	File        string                `json:"file"`         // absolute path of the running node's configuration, if it has one
	Local       string                `json:"local"`        // the node's own name server or RocketMQ input, if it has one
	NameServers []string              `json:"name_servers"` // empty if the node knows none
	Sidecar     bool                  `json:"sidecar"`      // NameServers is a sidecar's RocketMQ input
	Admin       signature.Credentials `json:"admin"`        // zero without access.admin
	AdminError  string                `json:"admin_error"`  // why the password cannot be read
	TLS         certs.ClusterTLS      `json:"tls"`

	HTTP    string           `json:"http"`     // a sidecar's HTTP input, if the node has one
	HTTPTLS certs.ClusterTLS `json:"http_tls"` // for connections to it

	Authority  string `json:"authority"`   // absolute path of gateway.authority, if the listeners' certificates come from it
	Public     string `json:"public"`      // the node's name server, as other hosts reach it
	PublicGRPC string `json:"public_grpc"` // likewise
	// ClientTLS replaces TLS in a contact that comes from a credentials file.
	ClientTLS *tls.Config `json:"-"`
}

// ContactAt returns the addresses of a node with these listeners.
func ContactAt(listeners map[ListenerName]string) Contact {
	for _, name := range []ListenerName{Namesrv, SidecarRocketMQ, SidecarRocketMQUnix} {
		if address := listeners[name]; address != "" {
			address = loopbackIfWildcard(address)
			return Contact{Local: address, NameServers: []string{address}, Sidecar: name != Namesrv}
		}
	}
	return Contact{}
}

// ContactOf returns the contact of a node that runs with c in the current directory.
func ContactOf(c *configs.Config) Contact {
	listeners := map[ListenerName]string{}
	for _, l := range configuredListeners(c) {
		listeners[ListenerName(l.Name)] = l.Address
	}
	return newContact(c, listeners)
}

func (n *Node) contact(*http.Request) (_ any, err error) {
	contact := newContact(n.Config(), n.listenerAddresses())
	if file := n.options.Loader.File; file != "" {
		contact.File, err = filepath.Abs(file)
	}
	return contact, err
}

func newContact(c *configs.Config, listeners map[ListenerName]string) Contact {
	contact := ContactAt(listeners)
	contact.TLS = newClusterTLS(c, listeners).WithAbsolutePaths()
	contact.HTTP = loopbackIfWildcard(cmp.Or(listeners[SidecarHTTP], listeners[SidecarHTTPUnix]))
	https := certs.PeerTLS{TLS: c.Sidecar.Doors.HTTP.TLS}
	https.Required = true // with a certificate, the input accepts nothing else
	contact.HTTPTLS = certs.ClusterTLS{Other: https}.WithAbsolutePaths()
	contact.Public, contact.PublicGRPC = publicAddress(c, listeners[Namesrv]), publicAddress(c, listeners[BrokerGRPC])
	if c.Gateway.Authority != "" && c.Namesrv.TLS.Cert+c.Broker.TLS.Cert == "" {
		contact.Authority, _ = filepath.Abs(c.Gateway.Authority) // without a working directory, the file cannot be read either
	}
	// Deleting a topic or changing a user concerns all name servers, and one of several may be down.
	if c.Has(configs.RoleBroker) && (contact.NameServers == nil || !contact.Sidecar && len(c.Broker.Namesrv) > 1) {
		contact.NameServers = c.Broker.Namesrv
	}
	var err error
	if contact.Admin, err = adminCredentials(c); err != nil {
		contact.AdminError = err.Error()
	}
	return contact
}

func adminCredentials(c *configs.Config) (signature.Credentials, error) {
	const key = "access.admin.password: "
	for _, note := range c.Notes() { // outside the service, the loader only notes a secret that is out of reach
		if _, cause, found := strings.Cut(note, key+"not checked: "); found {
			return signature.Credentials{}, errors.New(key + cause)
		}
	}
	s, err := readCredentials(&configs.Access{Admin: c.Access.Admin})
	if len(s.Supers) == 0 {
		return signature.Credentials{}, err
	}
	return signature.Credentials{AccessKey: s.Supers[0].Name, SecretKey: s.Supers[0].Password}, nil
}

func loopbackIfWildcard(address string) string {
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}
