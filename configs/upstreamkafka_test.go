package configs

import (
	"strings"
	"testing"
)

func TestKafkaUpstreamIsChecked(t *testing.T) {
	for keys, want := range map[string]string{
		`url: "a:9092,b:9092"`: "",
		`url: "tls://a", user: u, password: p, sasl: plain, topic: "{edge}.{topic}"`: "",
		``:                               "must be given for kind kafka",
		`url: "nats://a"`:                "the schemes are",
		`url: a, user: u`:                "want both user and password",
		`url: a, sasl: plain`:            "has no effect without user",
		`url: a, topic: "plant/{topic}"`: "is not a Kafka topic",
		`url: a, topic: "{name}"`:        "there is no {name}",
		`url: "tls://a", token: t, client_id: c, transactions: false`: "",
		`url: a, token: t, sasl: oauthbearer`:                         "",
		`url: a, token: t`:                                            "needs TLS",
		`url: a, sasl: oauthbearer`:                                   "needs a token",
		`url: a, token: t, user: u, password: p`:                      "either a token or a user",
	} {
		_, err := Loader{Set: []string{"roles=sidecar", "sidecar.upstreams={core: {kind: kafka, " + keys + "}}"}}.Load()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", keys, err, want)
		}
	}
}
