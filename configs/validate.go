package configs

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/text/passwd"
	"github.com/sluicemq/sluice/protocol/message"
)

// Limits of what can be configured.
const (
	MinSegment     Size  = 64 << 10 // a segment must hold the largest header and then some
	SegmentUnit    Size  = 4096     // segments are whole pages
	MaxSegment     Size  = 1 << 30  // what Apache's tools expect at most
	MinSegments          = 3        // the one being written, the one being read, the one ready
	MaxQueues      int64 = 1024     // of one topic
	MaxMessageSize Size  = 15 << 20 // a frame with its headers has 16 MiB at most
	MaxBatchBytes  Size  = 4 << 20  // what a RocketMQ broker takes in one request by default
)

// checker collects what is wrong with a Config.
type checker struct {
	c        *Config
	problems Problems
}

func (k *checker) failf(key, format string, args ...any) {
	k.problems = append(k.problems, Problem{Key: key, Origin: k.c.nearestOrigin(key), Text: fmt.Sprintf(format, args...)})
}

// clash reports a value that does not go with that of another key. Where the one is a
// default, the place to look at is where the other was set.
func (k *checker) clash(key, other, format string, args ...any) {
	origin := k.c.nearestOrigin(key)
	if !k.c.given(key) && k.c.given(other) {
		origin = k.c.Origin(other)
	}
	k.problems = append(k.problems, Problem{Key: key, Origin: origin, Text: fmt.Sprintf(format, args...)})
}

// Validate checks the whole configuration and returns everything that is wrong, as Problems.
// It looks at what is written, not at the machine: files and addresses may still turn out to
// be unusable.
func (c *Config) Validate() error {
	k := &checker{c: c}
	k.roles()
	k.c.each(k.bounds)
	if c.Data == "" {
		k.failf("data", "want a directory")
	}
	k.access()
	k.admin()
	k.gateway()
	k.grpc()
	k.http()
	k.namesrv()
	k.broker()
	k.sidecar()
	k.controller()
	k.replication()
	k.listeners()
	return k.problems.err()
}

func (k *checker) roles() {
	known := []string{RoleNamesrv, RoleBroker, RoleSidecar, RoleController}
	if len(k.c.Roles) == 0 {
		k.failf("roles", "want at least one of %s", strings.Join(known, ", "))
	}
	for i, r := range k.c.Roles {
		switch {
		case !slices.Contains(known, r):
			k.failf("roles", "unknown role %q%s", r, cmp.Or(newSchema().key("roles").valueHint(r), "; want one of "+strings.Join(known, ", ")))
		case slices.Contains(k.c.Roles[:i], r):
			k.failf("roles", "%s is given twice", r)
		}
	}
}

func (k *checker) access() {
	a := &k.c.Access
	if a.Authorization && !a.Authentication {
		k.clash("access.authorization", "access.authentication", "requires access.authentication, because access rules apply to authenticated users")
	}
	k.secret("access.admin", "user", a.Admin.User, "password", a.Admin.Password, a.Admin.PasswordFile)
	if passwd.IsHash(a.Admin.Password) {
		k.failf("access.admin.password", "want a password, not its hash")
	}
	k.secret("access.inner", "user", a.Inner.User, "password", a.Inner.Password, a.Inner.PasswordFile)
}

// secret demands a name with one secret, or nothing at all.
func (k *checker) secret(at, name, user, secret, value, file string) {
	switch {
	case value != "" && file != "":
		k.failf(at+"."+secret+"_file", "want %s or %s_file, not both", secret, secret)
	case user == "" && value+file != "":
		k.failf(at+"."+name, "must be given with %s", secret)
	case user != "" && value+file == "":
		k.failf(at+"."+name, "%s has neither %s nor %s_file", user, secret, secret)
	}
}

func (k *checker) namesrv() {
	n := &k.c.Namesrv
	k.listen("namesrv.listen", n.Listen)
	k.positive("namesrv.broker_timeout", n.BrokerTimeout)
	k.coreTLS("namesrv.tls", n.TLS)
}

func (k *checker) broker() {
	b := &k.c.Broker
	k.listen("broker.listen", b.Listen)
	k.advertise("broker", b.Listen, b.Advertise)
	k.word("broker.cluster", b.Cluster)
	k.brokerName("broker.name", b.Name)
	if b.ID < 0 {
		k.failf("broker.id", "want 0 for a master or a positive number")
	}
	k.addresses("broker.namesrv", b.Namesrv)
	k.flush("broker", b.Flush, b.FlushInterval)
	k.store("broker.store", b.Store, b.MaxMessage)
	k.message("broker", b.MaxMessage, b.DefaultQueues, b.Store)
	if _, err := message.ParseDelayLevels(b.DelayLevels); err != nil {
		k.failf("broker.delay_levels", "%s", err)
	}
	k.positive("broker.max_delay", b.MaxDelay)
	k.coreTLS("broker.tls", b.TLS)
	k.positive("broker.transactions.timeout", b.Transactions.Timeout)
	k.positive("broker.transactions.check_interval", b.Transactions.CheckInterval)
}

func (k *checker) sidecar() {
	s := &k.c.Sidecar
	k.flush("sidecar", s.Flush, s.FlushInterval)
	k.store("sidecar.store", s.Store, s.MaxMessage)
	if s.Store.DeleteUnread {
		k.failf("sidecar.store.delete_unread", "only a broker has this key; to let an edge drop messages, give a stream when_full: drop-oldest")
	}
	if _, err := message.ParseDelayLevels(s.DelayLevels); err != nil {
		k.failf("sidecar.delay_levels", "%s", err)
	}
	k.message("sidecar", s.MaxMessage, s.DefaultQueues, s.Store)
	k.doors(&s.Doors)
	k.forwarding()
	k.edge(s)
	k.downlinks(s)
	k.streams(s)
}

func (k *checker) doors(d *Doors) {
	k.inputAddresses()
	if !k.deviceDoors(d) && len(listen.Inputs(k.c))+len(k.c.Sidecar.Downlinks) == 0 && k.c.Has(RoleSidecar) {
		k.failf("sidecar.inputs", "all inputs are disabled; give at least one a listen address")
	}
	k.entrance("sidecar.inputs.rocketmq", d.RocketMQ.Listen, d.RocketMQ.Unix, d.RocketMQ.Limits, d.RocketMQ.Users)
	if d.RocketMQ.Listen != "" {
		k.advertise("sidecar.inputs.rocketmq", d.RocketMQ.Listen, d.RocketMQ.Advertise)
	}
	k.entrance("sidecar.inputs.http", d.HTTP.Listen, d.HTTP.Unix, d.HTTP.Limits, d.HTTP.Users)
	k.tls("sidecar.inputs.rocketmq.tls", d.RocketMQ.TLS)
	k.tls("sidecar.inputs.http.tls", d.HTTP.TLS)
	k.hosts("sidecar.inputs.http.allowed_hosts", d.HTTP.AllowedHosts)
	if d.HTTP.RelayTopic != "" {
		k.ordinaryTopic("sidecar.inputs.http.relay_topic", d.HTTP.RelayTopic)
	}
	for _, path := range d.HTTP.RelayPaths {
		if !httpprops.IsRelayPath(path) || strings.Contains(strings.TrimSuffix(path, "/*"), "*") {
			k.failf("sidecar.inputs.http.relay_paths", "want a path such as /hooks/orders or /hooks/*, as it is in a URL and without a query, not %q", path)
		}
	}
}

func (k *checker) admin() {
	a := &k.c.Admin
	if a.Listen != "" {
		k.listen("admin.listen", a.Listen)
	}
	k.tls("admin.tls", a.TLS)
	k.hosts("admin.allowed_hosts", a.AllowedHosts)
}

func (k *checker) hosts(key string, names []string) {
	for _, host := range names {
		if !hostPattern.MatchString(host) {
			k.failf(key, "want a host name without scheme or port, *.DOMAIN or *, have %q", host)
		}
	}
}

var hostPattern = regexp.MustCompile(`^(\*|(\*\.)?[\w-]+(\.[\w-]+)*\.?)$`)

func (k *checker) flush(key, mode string, interval Duration) {
	// A file may spell out every default, as the one that "config default" prints does.
	if mode == FlushSync && k.customized(key+".flush_interval", int64(interval)) {
		k.failf(key+".flush_interval", "has no effect with flush: sync (%s)", k.c.Origin(key+".flush"))
	}
}

func (k *checker) store(key string, s Store, maxMessage Size) {
	if s.Segment < MinSegment || s.Segment > MaxSegment {
		k.failf(key+".segment", "want %s to %s, have %s", MinSegment, MaxSegment, s.Segment)
	} else if s.Segment%SegmentUnit != 0 {
		k.failf(key+".segment", "want a multiple of %d bytes, have %s", SegmentUnit, s.Segment)
	}
	// The store limits segments to a quarter of max_bytes, and the largest message must fit into one.
	if least := min(MinSegments*s.Segment, 4*(maxMessage+MinSegment)); s.MaxBytes != 0 && s.MaxBytes < least {
		k.clash(key+".max_bytes", key+".segment", "want 0 (no limit) or at least %s, have %s; lower max_message to allow a smaller store", least, s.MaxBytes)
	}
	if s.MaxUsed < 0 || s.MaxUsed > 100 {
		k.failf(key+".max_used", "want 0 (no limit) to 100 percent, have %d", s.MaxUsed)
	}
	for i, age := range s.TopicMaxAge {
		at := fmt.Sprintf("%s.topic_max_age[%d]", key, i)
		if len(age.Topics) == 0 {
			k.failf(at+".topics", "want at least one topic or pattern")
		}
		for _, pattern := range age.Topics {
			if err := checkPattern(pattern); err != nil {
				k.failf(at+".topics", "%s", err)
			}
		}
		k.positive(at+".max_age", age.MaxAge)
	}
	if s.MaxAge < 0 {
		k.failf(key+".max_age", "want 0 (no limit) or a positive duration, have %s", s.MaxAge)
	}
}

func (k *checker) message(key string, maxMessage Size, queues int64, s Store) {
	if maxMessage < 1024 || maxMessage > MaxMessageSize {
		k.failf(key+".max_message", "want 1KiB to %s, have %s", MaxMessageSize, maxMessage)
	} else if maxMessage >= s.Segment && s.Segment >= MinSegment {
		k.clash(key+".max_message", key+".store.segment", "a message of %s does not fit into a segment of %s; lower max_message or raise store.segment", maxMessage, s.Segment)
	}
	if queues < 1 || queues > MaxQueues {
		k.failf(key+".default_queues", "want 1 to %d, have %d", MaxQueues, queues)
	}
}

func (k *checker) positive(key string, d Duration) {
	if d <= 0 {
		k.failf(key, "want a positive duration, have %s", d)
	}
}

// word checks a cluster or broker name: it becomes part of file names and of JSON keys.
func (k *checker) word(key, name string) {
	if !elementName.MatchString(name) {
		k.failf(key, "want a name of letters, digits, - and _, have %q", name)
	}
}

func (k *checker) brokerName(key, name string) {
	if message.ValidateBrokerName(name) != nil {
		k.failf(key, "want a name of 1 to 255 bytes that is not a path and has no control characters, have %q", name)
	}
}

func (k *checker) tls(key string, t TLS) {
	if (t.Cert == "") != (t.Key == "") {
		k.failf(key, "want both cert and key, or neither")
	} else if t.Cert == "" && (t.Required || t.ClientCA != "") {
		k.failf(key, "required and client_ca need cert and key")
	}
}

// coreTLS is tls for a RocketMQ port of a core, whose certificate can come from the authority.
func (k *checker) coreTLS(key string, t TLS) {
	switch {
	case t != (TLS{Required: true}):
		k.tls(key, t)
	case k.c.Gateway.Authority == "":
		k.failf(key, "required needs cert and key, or gateway.authority")
	}
}

// listen demands host:port with the host written out: listening on every interface must be
// said, not happen.
func (k *checker) listen(key, address string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		k.failf(key, "%q is not host:port", address)
		return
	}
	if host == "" {
		k.failf(key, "%q has no host; write 127.0.0.1:%s, or 0.0.0.0:%s to listen on every interface", address, port, port)
	}
	if p, err := strconv.ParseUint(port, 10, 16); err != nil {
		k.failf(key, "%q has no valid port", address)
	} else if host != "" && badHost(host) {
		k.failf(key, "%q has no valid host (port %d)", address, p)
	}
}

// advertise demands an address that clients can dial.
func (k *checker) advertise(key, listen, advertise string) {
	if advertise == "" {
		if host, _, err := net.SplitHostPort(listen); err == nil && unspecified(host) {
			k.clash(key+".advertise", key+".listen", "must be given: clients cannot dial the listen address %s", listen)
		}
		return
	}
	if text := badAddress(advertise); text != "" {
		k.failf(key+".advertise", "%s", text)
	}
}

func (k *checker) addresses(key string, list []string) {
	for i, a := range list {
		if text := badAddress(a); text != "" {
			k.failf(key, "%s", text)
		} else if slices.Contains(list[:i], a) {
			k.failf(key, "%s is given twice", a)
		}
	}
}

// badAddress says what is wrong with an address to dial; "" when nothing is.
func badAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Sprintf("%q is not host:port", address)
	}
	if p, err := strconv.ParseUint(port, 10, 16); err != nil || p == 0 {
		return fmt.Sprintf("%q has no valid port", address)
	}
	if host == "" || badHost(host) {
		return fmt.Sprintf("%q has no valid host", address)
	}
	if unspecified(host) {
		return fmt.Sprintf("%q cannot be dialled", address)
	}
	return ""
}

func badHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return false
	}
	return strings.Trim(host, "0123456789.") == "" || strings.ContainsAny(host, " /:@[]\t")
}

func unspecified(host string) bool {
	a, err := netip.ParseAddr(host)
	return err == nil && a.IsUnspecified()
}

// natsURLs splits the url of a NATS upstream into its servers.
func natsURLs(list string) ([]string, error) {
	var out []string
	for part := range strings.SplitSeq(list, ",") {
		part = strings.TrimSpace(part)
		u, err := url.Parse(part)
		if err != nil || u.Host == "" || !slices.Contains([]string{"nats", "tls", "ws", "wss"}, u.Scheme) {
			if strings.Contains(list, "@") { // the part may be a piece of a password
				return nil, fmt.Errorf("%q is not a URL such as nats://127.0.0.1:4222; percent-encode special characters in a password",
					masked+list[strings.LastIndexByte(list, '@'):])
			}
			return nil, fmt.Errorf("%q is not a URL such as nats://127.0.0.1:4222", link.MaskResource(part))
		}
		out = append(out, part)
	}
	return out, nil
}

// bounds checks a value against the range tag of its key.
func (k *checker) bounds(key string, n *node, v reflect.Value) {
	if n.bounds != nil && (v.Int() < n.declaredNumber(n.bounds[0]) || v.Int() > n.declaredNumber(n.bounds[1])) {
		k.failf(key, "want %s to %s, have %s", n.bounds[0], n.bounds[1], shown(n, v))
	}
}

// customized reports whether a numeric key was set to something other than its default.
func (k *checker) customized(key string, value int64) bool {
	n := newSchema().lookup(key)
	return k.c.given(key) && value != n.declaredNumber(n.defaultText())
}
