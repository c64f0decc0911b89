package configs

import (
	"cmp"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// A Downlink brings the messages of a subscription on an upstream into a local topic.
type Downlink struct {
	// Name of the upstream. Required.
	Upstream string `koanf:"upstream"`
	// RocketMQ topic, NATS subject or MQTT topic filter, in which `{edge}` is the edge id. In a RocketMQ topic, `*` matches any characters. Required.
	From string `koanf:"from"`
	// Local topic. Defaults to `from`, and for MQTT to the downlink's name. It is required for NATS, and not allowed with a pattern of topics.
	To string `koanf:"to"`
	// RocketMQ only: tags to accept, as `all || {edge}`, in which `{edge}` is the edge id. Defaults to all.
	Tags string `koanf:"tags"`
	// NATS only: the stream that holds the subject. Defaults to the upstream's.
	Stream string `koanf:"stream"`
	// Consumer group or durable consumer, in which `{edge}` is the edge id. Defaults to `sluice-{edge}-<name>`.
	Group string `koanf:"group"`
	// Age at which upstream messages are skipped. 0 means no limit. An MQTT server does not tell the age.
	TTL Duration `koanf:"ttl" default:"0s"`
	// MQTT only: text that is put before each topic for local subscribers, in which `{edge}` is the edge id.
	AddPrefix string `koanf:"add_prefix"`
	// MQTT only: text that is first removed from each topic that begins with it.
	RemovePrefix string `koanf:"remove_prefix"`
}

// DownlinkTopic returns the `to` of a downlink. For MQTT, whose filters are no topics, its default is the downlink's name.
func (s *Sidecar) DownlinkTopic(name string) string {
	d := s.Downlinks[name]
	if s.Upstreams[d.Upstream].Kind == KindMQTT {
		return cmp.Or(d.To, name)
	}
	return d.To
}

// sampleEdge replaces {edge} in checks, where the id may not be known yet.
const sampleEdge = "EDGE"

func (k *checker) downlinks(s *Sidecar) {
	readers := map[[3]string]string{} // by upstream, group, and topic or stream
	for _, name := range sortedKeys(s.Downlinks) {
		d, key := s.Downlinks[name], "sidecar.downlinks."+name
		d.From = identity.Expand(d.From, cmp.Or(s.EdgeID, sampleEdge))
		up, ok := s.Upstreams[d.Upstream]
		reads := [3]string{d.Upstream, d.Group, cmp.Or(d.Stream, up.Stream, d.From)}
		check := upstreamKinds[up.Kind].downlink
		switch {
		case !ok:
			k.failf(key+".upstream", "%s", unknownUpstream(d.Upstream, sortedKeys(s.Upstreams)))
		case d.From == "":
			k.failf(key+".from", "must be given: the topic, subject or filter on the upstream")
		case check != nil:
			check(k, key, d)
		case up.Kind != "":
			k.failf(key+".upstream", "upstream %s is of kind %s; a downlink needs %s", d.Upstream, up.Kind,
				kindNames(func(kind upstreamKind) bool { return kind.downlink != nil }))
		}
		if d.To != "" {
			k.ordinaryTopic(key+".to", d.To)
		}
		for _, prefix := range [...][2]string{{"add_prefix", d.AddPrefix}, {"remove_prefix", d.RemovePrefix}} {
			if prefix[1] != "" && ok && up.Kind != KindMQTT {
				k.failf(key+"."+prefix[0], "applies only to an upstream of kind mqtt, but %s is of kind %s", d.Upstream, up.Kind)
			}
		}
		if d.TTL < 0 {
			k.failf(key+".ttl", "want 0s or more, have %s", d.TTL)
		}
		if d.Group == "" {
			continue
		}
		if group := identity.Expand(d.Group, sampleEdge); checkPattern(group) != nil || strings.Contains(group, "*") || len(group) > 120 {
			k.failf(key+".group", "%q is not a group: want 1 to 120 letters, digits, - and _, with {edge} for the edge's id", d.Group)
		} else if other := readers[reads]; other != "" {
			k.failf(key+".group", "downlink %s also reads %s with the group %s, so each would miss messages", other, reads[2], d.Group)
		}
		readers[reads] = name
	}
}

func (k *checker) rocketDownlink(key string, d Downlink) {
	if !strings.Contains(d.From, "*") || checkPattern(d.From) != nil || d.From[0] == '%' {
		k.ordinaryTopic(key+".from", d.From)
	} else if d.To != "" {
		k.failf(key+".to", "cannot be used with the pattern %q, whose topics keep their names; a route can rename them", d.From)
	}
	for _, name := range sortedKeys(k.c.Sidecar.Downlinks) {
		other := k.c.Sidecar.Downlinks[name]
		if "sidecar.downlinks."+name != key && d.repeats(other) {
			k.failf(key+".from", "%q can match a topic that downlink %s reads too, whose messages would be stored twice", d.From, name)
		}
	}
	if d.Stream != "" {
		k.failf(key+".stream", "has no effect: upstream %s is of kind rocketmq", d.Upstream)
	}
	if d.Tags != "" && strings.Trim(d.Tags, "| ") == "" {
		k.failf(key+".tags", "%q names no tag; want for example \"a || b\"", d.Tags)
	}
}

// repeats reports whether d has a pattern that can match a topic of another downlink, and shares the group or the result with it.
func (d Downlink) repeats(other Downlink) bool {
	shares := d.Group != "" && d.Group == other.Group || d.Tags == other.Tags && cmp.Or(other.To, other.From) == other.From
	a, b := strings.Split(d.From, "*"), strings.Split(other.From, "*")
	if len(a) == 1 || d.Upstream != other.Upstream || !shares {
		return false
	}
	// If any name matches two patterns, this one does, in the call in which other has the longer end.
	name := other.From
	if len(b) > 1 {
		name = max(a[0], b[0]) + d.From + other.From
	}
	return matches(d.From, name) && matches(other.From, name)
}

func (k *checker) natsDownlink(key string, d Downlink) {
	if strings.ContainsAny(d.From, " \t\r\n") || strings.Contains("."+d.From+".", "..") || strings.Contains(d.From, ">.") {
		k.failf(key+".from", "%q is not a subject", d.From)
	}
	if strings.ContainsAny(d.Stream, " .*>/\\\t") {
		k.failf(key+".stream", "%q is not a stream name: no spaces, dots, *, > or slashes", d.Stream)
	}
	if d.To == "" {
		k.failf(key+".to", "must be given for an upstream of kind nats: the local topic")
	}
	if d.Tags != "" {
		k.failf(key+".tags", "has no effect: upstream %s is of kind nats; select messages with the subject in from", d.Upstream)
	}
}
