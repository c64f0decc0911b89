package configs

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/glob"
	"github.com/sluicemq/sluice/internal/text/hint"
)

// upstreamSchema describes one upstream; its tags say which keys belong to which kind.
func upstreamSchema() *node { return newSchema().lookup("sidecar.upstreams").element }

// An upstreamKind has the checks that depend on an upstream's protocol. Its constructor is in cmd/internal/node,
// so that this package imports no driver.
type upstreamKind struct {
	schemes  []string // those of its URLs that name the protocol, and not only a transport
	check    func(k *checker, key string, u Upstream)
	downlink func(k *checker, key string, d Downlink) // nil: the kind has no downlinks
}

// upstreamKinds has a row for each value of Upstream.Kind.
var upstreamKinds = map[string]upstreamKind{
	KindRocketMQ: {schemes: []string{"sluice"}, check: (*checker).rocketMQ, downlink: (*checker).rocketDownlink},
	KindNATS:     {schemes: []string{"nats"}, check: (*checker).nats, downlink: (*checker).natsDownlink},
	KindKafka:    {schemes: []string{"kafka", "plaintext", "sasl_plaintext", "sasl_ssl"}, check: (*checker).kafka},
	KindMQTT:     {schemes: []string{"mqtt", "mqtts"}, check: (*checker).mqttUpstream, downlink: (*checker).mqttDownlink},
	KindHTTP:     {schemes: []string{"http", "https"}, check: (*checker).httpUpstream},
	KindPostgres: {schemes: []string{"postgres", "postgresql"}, check: (*checker).postgres},
	KindFile:     {schemes: []string{"file"}, check: (*checker).directory},
}

// kindNames lists the kinds that match, as "a, b or c".
func kindNames(match func(upstreamKind) bool) string {
	names := slices.Concat(upstreamSchema().key("kind").oneof...)
	names = slices.DeleteFunc(names, func(name string) bool { return !match(upstreamKinds[name]) })
	return strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
}

func (k *checker) upstream(key string, u Upstream) {
	if u.Kind == "" {
		k.failf(key+".kind", "must be given: %s; only a url that begins with sluice://, nats://, kafka://, postgres://, file://, mqtt(s):// or http(s):// implies it",
			kindNames(func(upstreamKind) bool { return true }))
		return
	}
	upstreamSchema().walk("", func(name string, n *node) {
		if !n.appliesTo(u.Kind) && k.c.given(join(key, name)) {
			k.failf(join(key, name), "applies only to kind %s, but this upstream is of kind %s", strings.Join(n.only, " or "), u.Kind)
		}
	})
	if kind, ok := upstreamKinds[u.Kind]; ok {
		kind.check(k, key, u)
	}
	k.login(key, u)
	k.clientTLS(key+".tls", u.TLS)
	k.link(key, u)
	k.positive(key+".timeout", u.Timeout)
	k.positive(key+".backoff.min", u.Backoff.Min)
	if u.Backoff.Max < u.Backoff.Min && k.c.given(key+".backoff.max") {
		k.clash(key+".backoff.max", key+".backoff.min", "%s is less than min, %s", u.Backoff.Max, u.Backoff.Min)
	}
	if u.Batch.Bytes < 4096 || u.Batch.Bytes > MaxBatchBytes {
		k.failf(key+".batch.bytes", "want 4KiB to %s, have %s", MaxBatchBytes, u.Batch.Bytes)
	}
}

func (k *checker) rocketMQ(key string, u Upstream) {
	k.rocketMQAddresses(key, u)
	k.word(key+".group", u.Group)
}

func (k *checker) nats(key string, u Upstream) {
	if u.URL == "" {
		k.failf(key+".url", "must be given for kind nats")
	} else if _, err := natsURLs(u.URL); err != nil {
		k.failf(key+".url", "%s", err)
	}
	if u.Stream == "" {
		k.failf(key+".stream", "must be given for kind nats")
	} else if strings.ContainsAny(u.Stream, " .*>/\\\t") {
		k.failf(key+".stream", "%q is not a stream name: no spaces, dots, *, > or slashes", u.Stream)
	}
	if !strings.Contains(u.Subject, "{topic}") {
		k.failf(key+".subject", "%q lacks {topic}: all topics would be published to the same subject", u.Subject)
	} else if strings.ContainsAny(u.Subject, " \t*>") || strings.Contains("."+u.Subject+".", "..") || u.Subject[0] == '$' {
		k.failf(key+".subject", "%q is not a subject that can be published to", u.Subject)
	} else if strings.Contains(u.Subject, "{origin}") {
		k.failf(key+".subject", "cannot use {origin}, because a queue has one subject; read the header Sluice-Property-SLUICE_ORIGIN instead")
	}
	if strings.ContainsAny(u.Domain, " \t\r\n.*>") {
		k.failf(key+".domain", "%q is not a JetStream domain: no spaces, dots, * or >", u.Domain)
	}
	if strings.ContainsAny(u.InboxPrefix, " \t\r\n*>") || strings.Contains("."+u.InboxPrefix+".", "..") {
		k.failf(key+".inbox_prefix", "%q is not a subject prefix such as _INBOX_edge: no spaces, wildcards or empty tokens", u.InboxPrefix)
	}
	k.createStream(key, u)
	ways := 0
	for _, given := range []bool{u.Credentials != "", u.User != "" || u.hasPassword(), u.Token != ""} {
		if given {
			ways++
		}
	}
	if ways > 1 {
		k.failf(key, "set only one of credentials, user with password, and token")
	}
	if (u.User != "") != u.hasPassword() {
		k.failf(key+".user", "want both user and password, or neither")
	}
}

func (k *checker) createStream(key string, u Upstream) {
	unused := func(name string, value int64) {
		if !u.CreateStream && k.customized(join(key, name), value) {
			k.failf(join(key, name), "has no effect without create_stream: true")
		}
	}
	unused("replicas", u.Replicas)
	unused("duplicate_window", int64(u.DuplicateWindow))
	k.positive(key+".duplicate_window", u.DuplicateWindow)
}

func (k *checker) clientTLS(key string, t ClientTLS) {
	if (t.Cert == "") != (t.Key == "") {
		k.failf(key, "want both cert and key, or neither")
	}
	if !t.Enabled && (t.CA != "" || t.Cert != "" || t.Key != "") {
		k.failf(key+".enabled", "is false, so the files given here have no effect; set it, or use a url whose scheme has TLS")
	}
}

func (k *checker) lanes(s Forwarding) {
	if s.Role == RoleSidecar && len(s.Routes) == 0 && k.c.Has(RoleSidecar) {
		k.failf("sidecar.routes", "no routes: nothing would ever be forwarded")
	}
	if _, hasCore := s.Upstreams[defaultUpstream]; s.Role == RoleSidecar && !hasCore && len(s.Upstreams) > 1 && k.c.hasDefaultRoute() {
		k.clash(routesKey, upstreamsKey, `must be given for several upstreams, as in routes: [{topics: ["*"], upstream: %s}]`, sortedKeys(s.Upstreams)[0])
		return
	}
	earlier := map[string]*glob.List{} // patterns by upstream
	for i, lane := range s.Routes {
		key := fmt.Sprintf("%s[%d]", s.RoutesKey(), i)
		if _, ok := s.Upstreams[lane.Upstream]; !ok {
			k.failf(key+".upstream", "%s", unknownUpstream(lane.Upstream, sortedKeys(s.Upstreams)))
		}
		k.failover(key+".failover", s, lane)
		k.shape(key, lane)
		if len(lane.Topics) == 0 {
			k.failf(key+".topics", "want at least one topic or pattern")
		}
		if earlier[lane.Upstream] == nil {
			earlier[lane.Upstream] = &glob.List{}
		}
		for _, pattern := range lane.Topics {
			by, _ := earlier[lane.Upstream].First(pattern) // as in covered, the pattern stands for its topics
			if err := checkPattern(pattern); err != nil {
				k.failf(key+".topics", "%s", err)
			} else if by != "" {
				k.failf(key+".topics", "%q has no effect: the earlier pattern %q sends the same topics to %s", pattern, by, lane.Upstream)
			}
			earlier[lane.Upstream].Add(pattern)
		}
	}
}

func unknownUpstream(name string, known []string) string {
	switch {
	case len(known) == 0:
		return "there are no upstreams"
	case name == "":
		return "must be given: one of " + strings.Join(known, ", ")
	}
	if meant := hint.Nearest(name, known); meant != "" {
		return fmt.Sprintf("no upstream is named %q; the nearest is %s", name, meant)
	}
	return fmt.Sprintf("no upstream is named %q; want one of %s", name, strings.Join(known, ", "))
}

// checkPattern accepts topic names in which "*" stands for any run of characters.
func checkPattern(pattern string) error {
	if pattern == "" {
		return fmt.Errorf("an empty topic pattern matches nothing")
	}
	if len(pattern) > 127 {
		return fmt.Errorf("the topic pattern %.20q… is longer than 127 bytes", pattern)
	}
	for _, r := range pattern {
		if !strings.ContainsRune("%|-_*", r) && (r > 'z' || !isAlphanumeric(byte(r))) {
			return fmt.Errorf("the topic pattern %q has %q; topics are made of letters, digits, %%, |, - and _, and * stands for any of them", pattern, r)
		}
	}
	return nil
}

func isAlphanumeric(b byte) bool {
	return b >= '0' && b <= '9' || b >= 'A' && b <= 'Z' || b >= 'a' && b <= 'z'
}

// covered finds the earlier pattern that leaves nothing for this one. That is so when it matches
// the pattern's own text: a star in it can then only be part of a longer run.
func covered(pattern string, earlier []string) string {
	for _, e := range earlier {
		if matches(e, pattern) {
			return e
		}
	}
	return ""
}

// matches tells whether a pattern matches the text, where "*" in the pattern stands for any
// run of characters.
func matches(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == text
	}
	text, ok := strings.CutPrefix(text, parts[0])
	if !ok {
		return false
	}
	last := len(parts) - 1
	for _, part := range parts[1:last] {
		i := strings.Index(text, part)
		if i < 0 {
			return false
		}
		text = text[i+len(part):]
	}
	return strings.HasSuffix(text, parts[last])
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
