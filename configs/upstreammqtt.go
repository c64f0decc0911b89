package configs

import (
	"cmp"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
)

func (k *checker) mqttUpstream(key string, u Upstream) {
	k.servers(key, u, link.MQTT)
	if t := k.addressTemplate(key+".topic", u.Topic); t != nil {
		if err := mqttprops.CheckTopic(t.Example()); err != nil {
			k.failf(key+".topic", "%s", err)
		}
	}
	for _, text := range [...][2]string{{"client_id", u.ClientID}, {"user", u.User}} {
		if !mqttprops.Plain(text[1]) || len(text[1]) > mqttprops.MaxString {
			k.failf(key+"."+text[0], "want at most %d bytes of UTF-8 without control characters", mqttprops.MaxString)
		}
	}
	k.mqttTopicPart(key+".add_prefix", u.AddPrefix)
	k.mqttTopicPart(key+".remove_prefix", u.RemovePrefix)
	k.mqttTopicPart(key+".status_topic", u.StatusTopic)
	if u.User == "" && u.hasPassword() && u.MQTTVersion != "5" {
		k.failf(key+".password", "needs a user, unless mqtt_version is 5")
	}
}

// mqttTopicPart checks an optional topic or prefix, whose only placeholder is {edge}.
func (k *checker) mqttTopicPart(key, text string) {
	text = identity.Expand(text, sampleEdge)
	if err := mqttprops.CheckTopic(text); text != "" && err != nil {
		k.failf(key, "%s", err)
	} else if strings.ContainsAny(text, "{}") {
		k.failf(key, "has braces, but the only placeholder here is {edge}")
	}
}

func (k *checker) mqttDownlink(key string, d Downlink) {
	s, name := &k.c.Sidecar, strings.TrimPrefix(key, "sidecar.downlinks.")
	if err := mqttprops.CheckFilter(d.From); err != nil {
		k.failf(key+".from", "%q is not an MQTT topic filter: %s", d.From, err)
	} else if strings.HasPrefix(d.From, "$share/") {
		k.failf(key+".from", "a shared subscription cannot be used, because it would bring back the edge's own messages")
	}
	for _, otherName := range sortedKeys(s.Downlinks) {
		other := s.Downlinks[otherName]
		if otherName < name && other.Upstream == d.Upstream && mqttprops.Overlap(d.From, identity.Expand(other.From, cmp.Or(s.EdgeID, sampleEdge))) {
			k.failf(key+".from", "%q can match a topic that downlink %s reads too, which the server might send twice", d.From, otherName)
		}
	}
	k.mqttTopicPart(key+".add_prefix", d.AddPrefix)
	k.mqttTopicPart(key+".remove_prefix", d.RemovePrefix)
	for _, unused := range [...][3]string{
		{"tags", d.Tags, "select messages with the filter in from"}, {"stream", d.Stream, "remove it"},
		{"group", d.Group, "the upstream's client_id names the session"},
	} {
		if unused[1] != "" {
			k.failf(key+"."+unused[0], "has no effect: upstream %s is of kind mqtt; %s", d.Upstream, unused[2])
		}
	}
	if d.TTL > 0 {
		k.failf(key+".ttl", "cannot apply, because an MQTT server does not tell how long a message has waited; "+
			"publish with a Message Expiry Interval, or limit the wait at the edge with the ttl of a stream")
	}
}
