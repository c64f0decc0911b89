package pgtarget

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Example is a URL for error messages.
const Example = "postgres://sluice@127.0.0.1:5432/plant"

// defaultSocketDir is where the packages of Debian and Red Hat have the server's socket.
const defaultSocketDir = "/var/run/postgresql"

// An Encryption is what a URL says about TLS.
type Encryption uint8

// The values of sslmode.
const (
	Preferred Encryption = iota // with TLS if the server accepts that; the default
	Allowed                     // without TLS if the server accepts that
	Disabled
	Required
)

// A Host is one server of a URL.
type Host struct {
	Name string // a name, an IP address, or the directory of a unix socket
	Port uint16
}

// IsSocket reports whether the server is reached through a unix socket.
func (h Host) IsSocket() bool { return strings.HasPrefix(h.Name, "/") }

// Address returns host:port, or the path of the unix socket.
func (h Host) Address() string {
	port := strconv.Itoa(int(h.Port))
	if h.IsSocket() {
		return path.Join(h.Name, ".s.PGSQL."+port)
	}
	return net.JoinHostPort(h.Name, port)
}

// A URL names a database, and may have its login.
type URL struct {
	Hosts          []Host // at least one
	Database       string // empty: the one with the user's name
	User, Password string
	// Writable means that a read-only server must be passed over.
	Writable bool

	Encryption     Encryption
	CA, Cert, Key  string // paths, or empty
	ChannelBinding string // disable, prefer, require, or empty

	Options, Application string        // for the server
	ConnectTimeout       time.Duration // 0 if it is not stated
}

// Address returns the addresses of the hosts, separated by commas.
func (u *URL) Address() string {
	var all []string
	for _, h := range u.Hosts {
		all = append(all, h.Address())
	}
	return strings.Join(all, ",")
}

var (
	// urlParts matches the login, the hosts, the database and the parameters. An @ or # elsewhere than in these places
	// may be part of a password.
	urlParts  = regexp.MustCompile(`^(?:([^/?#]*)@)?([^/?#@]*)(?:/([^?#@]*))?(?:\?([^#@]*))?$`)
	hostParts = regexp.MustCompile(`^(?:\[([^\[\]]+)\]|([^\[\]:]*))(?::(.*))?$`)
	hostName  = regexp.MustCompile(`^[\pL\pN._:%-]+$`)
	// parameterName matches what an error may quote.
	parameterName = regexp.MustCompile(`^[A-Za-z_]{1,32}$`)

	errSyntax = errors.New("want one URL such as " + Example + ", with special characters percent-encoded")
)

// ParseURL reads a connection URL in libpq's format, which net/url cannot. Its errors quote no value, because that may be
// part of a password.
func ParseURL(text string) (URL, error) {
	scheme, rest, _ := strings.Cut(strings.TrimSpace(text), "://")
	if !strings.EqualFold(scheme, "postgres") && !strings.EqualFold(scheme, "postgresql") {
		return URL{}, errors.New("want a URL that begins with postgres:// or postgresql://, such as " + Example)
	}
	settings, err := splitURL(rest)
	if err != nil {
		return URL{}, err
	}
	var u URL
	for _, s := range settings.list {
		if err := u.set(s.name, s.value); err != nil {
			return URL{}, err
		}
	}
	if u.Hosts, err = pairHosts(settings.hosts, settings.ports); err != nil {
		return URL{}, err
	}
	u.Writable = u.Writable || len(u.Hosts) > 1
	return u, u.settleEncryption()
}

// urlSettings are the decoded parts of a URL. A later one replaces an earlier one of its name.
type urlSettings struct {
	hosts, ports string // separated by commas
	list         []setting
}

type setting struct{ name, value string }

// splitURL divides what follows the scheme.
func splitURL(text string) (urlSettings, error) {
	parts := urlParts.FindStringSubmatch(text)
	if parts == nil || strings.Contains(parts[3], "://") {
		return urlSettings{}, errSyntax
	}
	var hosts, ports []string
	for address := range strings.SplitSeq(parts[2], ",") {
		host := hostParts.FindStringSubmatch(address)
		if host == nil {
			return urlSettings{}, errSyntax
		}
		hosts, ports = append(hosts, host[1]+host[2]), append(ports, host[3])
	}
	user, password, _ := strings.Cut(parts[1], ":")
	encoded := []setting{{"host", strings.Join(hosts, ",")}, {"port", strings.Join(ports, ",")}, {"user", user}, {"password", password}, {"dbname", parts[3]}}
	for pair := range strings.FieldsFuncSeq(parts[4], func(c rune) bool { return c == '&' }) {
		name, value, found := strings.Cut(pair, "=")
		if !found || !parameterName.MatchString(name) {
			return urlSettings{}, errSyntax
		}
		encoded = append(encoded, setting{name, value})
	}
	var s urlSettings
	for _, e := range encoded {
		switch value, err := url.PathUnescape(e.value); { // a plus sign is no space for libpq
		case err != nil:
			return urlSettings{}, errSyntax
		case strings.Contains(value, "\x00"):
			return urlSettings{}, errors.New("the URL has a zero character")
		case e.name == "host":
			s.hosts = value
		case e.name == "port":
			s.ports = value
		default:
			s.list = append(s.list, setting{e.name, value})
		}
	}
	return s, nil
}

// pairHosts gives each host its port. A single port is that of all.
func pairHosts(hostList, portList string) (hosts []Host, _ error) {
	names, ports := strings.Split(cmp.Or(hostList, defaultSocketDir), ","), strings.Split(portList, ",")
	if len(ports) > 1 && len(ports) != len(names) {
		return nil, errors.New("want one port, or one for each host")
	}
	for i, name := range names {
		port, err := strconv.ParseUint(cmp.Or(ports[i%len(ports)], "5432"), 10, 16)
		h := Host{name, uint16(port)}
		switch {
		case err != nil, port == 0:
			return nil, errors.New("a port is from 1 to 65535")
		case h.IsSocket():
		case hostName.MatchString(name):
			h.Name = strings.ToLower(name)
		default:
			return nil, errors.New("want each host to be a name, an IP address, or the absolute path of a socket's directory")
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

func (u *URL) set(name, value string) (err error) {
	switch name {
	case "user":
		u.User = value
	case "password":
		u.Password = value
	case "dbname":
		u.Database = value
	case "options":
		u.Options = value
	case "application_name":
		u.Application = value
	case "sslrootcert":
		u.CA = value
	case "sslcert":
		u.Cert = value
	case "sslkey":
		u.Key = value
	case "sslmode":
		u.Encryption, err = parseSSLMode(value)
	case "channel_binding":
		if u.ChannelBinding = value; value != "disable" && value != "prefer" && value != "require" {
			return errors.New("want channel_binding=require, prefer or disable")
		}
	case "target_session_attrs":
		if u.Writable = value == "read-write" || value == "primary"; !u.Writable && value != "any" {
			return errors.New("want target_session_attrs=read-write, primary or any, because Sluice writes to the database")
		}
	case "connect_timeout":
		seconds, err := strconv.ParseUint(value, 10, 16)
		if err != nil {
			return errors.New("want a number of seconds for connect_timeout")
		}
		u.ConnectTimeout = time.Duration(seconds) * time.Second
	case "gssencmode":
		if value == "require" {
			return errors.New("gssencmode=require is not supported; use sslmode=verify-full")
		}
	case "keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout": // Sluice watches its connections itself
	default:
		return fmt.Errorf("the parameter %s is not supported; remove it", name)
	}
	return err
}

// parseSSLMode returns the Encryption for a value of sslmode. Unlike in libpq, require and verify-ca verify both the certificate
// and the host name, as verify-full does.
func parseSSLMode(mode string) (Encryption, error) {
	switch mode {
	case "prefer":
		return Preferred, nil
	case "allow":
		return Allowed, nil
	case "disable":
		return Disabled, nil
	case "require", "verify-ca", "verify-full":
		return Required, nil
	}
	return Preferred, errors.New("want sslmode=verify-full, verify-ca, require, prefer, allow or disable")
}

// settleEncryption lets the parameters that need TLS turn it on, unless sslmode turns it off.
func (u *URL) settleEncryption() error {
	switch bound := u.ChannelBinding == "require"; {
	case u.Encryption == Disabled && bound:
		return errors.New("channel_binding=require needs TLS, but the URL has sslmode=disable")
	case u.Encryption == Disabled:
		u.CA, u.Cert, u.Key = "", "", ""
	case bound, u.CA+u.Cert+u.Key != "":
		u.Encryption = Required
	}
	if u.CA == "system" {
		u.CA = ""
	}
	return nil
}
