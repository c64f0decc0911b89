package configs

import "testing"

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
