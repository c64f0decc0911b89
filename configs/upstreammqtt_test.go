package configs

import (
	"strings"
	"testing"
)

func TestValidateMQTTUpstream(t *testing.T) {
	with := func(keys string) []string {
		return []string{"sidecar.upstreams.core={kind: mqtt, " + keys + "}"}
	}
	validate(t, []validation{
		{"url alone", with("url: 'mqtt://a, ws://b/mqtt'"), ""},
		{"no url", with("qos: 2"), "must be given for kind mqtt"},
		{"template", with("url: 'mqtt://a', topic: '$aws/rules/{edge}/{property.MQTT_TOPIC}'"), ""},
		{"wildcard", with("url: 'mqtt://a', topic: 'a/+/{topic}'"), "must not contain the wildcards"},
		{"client id", with(`url: 'mqtt://a', client_id: "a\tb"`), "without control characters"},
		{"password alone", with("url: 'mqtt://a', password: p"), "needs a user"},
		{"password alone with MQTT 5", with("url: 'mqtt://a', password: p, mqtt_version: 5"), ""},
	})
}

func TestValidateMQTTDownlink(t *testing.T) {
	with := func(upstream, downlinks string) []string {
		return []string{"sidecar.upstreams.core={url: 'mqtt://a', " + upstream + "}", "sidecar.downlinks={d: {upstream: core, " + downlinks + "}}"}
	}
	validate(t, []validation{
		{"a filter alone", with("", "from: 'cmd/{edge}/#'"), ""},
		{"prefixes and a status", with("add_prefix: 'up/{edge}/', remove_prefix: a/, status_topic: 's/{edge}'", "from: 'cmd/#', remove_prefix: cmd/"), ""},
		{"a wildcard within a level", with("", "from: 'cmd#'"), "stand alone"},
		{"a shared subscription", with("", "from: '$share/g/cmd'"), "shared subscription"},
		{"filters that overlap", with("", "from: 'cmd/+/a'}, e: {upstream: core, from: 'cmd/b/#'"), "might send twice"},
		{"filters that do not", with("", "from: '#'}, e: {upstream: core, from: '$iothub/#'"), ""},
		{"a time to live", with("", "from: a, ttl: 5m"), "Message Expiry Interval"},
		{"a group", with("", "from: a, group: g"), "client_id"},
		{"a wildcard in a prefix", with("add_prefix: a/+/", "from: a"), "wildcards"},
		{"another placeholder", with("status_topic: 's/{host}'", "from: a"), "only placeholder"},
		{"a prefix without MQTT", []string{"sidecar.downlinks={d: {upstream: core, from: a, add_prefix: b}}"}, "applies only"},
	})
	for downlink, advice := range map[string]string{"from: 'cmd/*'": "the wildcards are +", "from: 'cmd/#', remove_prefix: cdm/": "has no effect"} {
		if notes := strings.Join(load(t, Loader{Set: with("", downlink)}).Notes(), "\n"); !strings.Contains(notes, advice) {
			t.Errorf("%s: got the notes %q", downlink, notes)
		}
	}
}
