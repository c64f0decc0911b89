package configs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTagsAreValid(t *testing.T) {
	known := regexp.MustCompile(`\b((koanf|kind|default(_\w+)?|oneof|join|explicit|conf):"[^"]+"|range:"[^,"]+,[^,"]+"|` +
		`(secret|file|overlay):"true"|format:"(path|template|text)"|reload:"(live|reconnect|restart)") ?`)
	for _, d := range allDeclarations() {
		if rest := known.ReplaceAllString(string(d.tag), ""); rest != "" {
			t.Errorf("%s has the invalid tag %s", d.path, rest)
		}
		for _, bound := range d.bounds {
			if _, err := d.parse(bound); err != nil {
				t.Errorf("range of %s: %v", d.path, err)
			}
		}
		for _, alias := range d.aliases {
			if brokerConfAliases()[alias] != d.path {
				t.Errorf("%s does not set %s", alias, d.path)
			}
		}
		if strings.ContainsAny(d.path, "<[") && (d.explicit != "" || d.hasDef && d.element != nil) {
			t.Errorf("%s: elements support neither explicit nor defaults for lists and tables", d.path)
		}
	}
}

func TestReleasedDefaultsAreKept(t *testing.T) {
	if changes := Diff(load(t, Loader{}), load(t, Loader{File: "testdata/released-defaults.yaml"})); len(changes) > 0 {
		t.Errorf("changed defaults: %+v", changes)
	}
}

func TestReleasedKeysMustStayExplicit(t *testing.T) {
	for key := range strings.FieldsSeq(`access.authentication access.authorization sidecar.upstreams sidecar.routes
		sidecar.inputs.rocketmq.users sidecar.inputs.rocketmq.unix.users sidecar.inputs.rocketmq.unix.groups
		sidecar.inputs.http.users sidecar.inputs.http.unix.users sidecar.inputs.http.unix.groups
		sidecar.inputs.mqtt.users sidecar.inputs.mqtt.topic_map`) {
		if newSchema().lookup(key).explicit == "" {
			t.Errorf("a truncated file can reset %s", key)
		}
	}
}

func TestOnlyConnectionKeysReconnect(t *testing.T) {
	live := strings.Fields("rate daily_budget linger profiles[lte].linger profiles profiles[lte].rate profile fresh_share stall_after failover_after batch.messages backoff.min backoff.max")
	for _, key := range append(strings.Fields("kind url namesrv token tls.ca timeout batch.bytes"), live...) {
		changes := Changes{{Key: "sidecar.upstreams.core." + key}}
		if changes.Reconnects("core") == slices.Contains(live, key) || changes.Reconnects("cor") {
			t.Errorf("%s has the wrong rule", key)
		}
	}
}

func TestEveryUpstreamKindHasChecks(t *testing.T) {
	allowed := slices.Concat(upstreamSchema().key("kind").oneof...)
	slices.Sort(allowed)
	if checked := sortedKeys(upstreamKinds); !slices.Equal(checked, allowed) {
		t.Errorf("upstreamKinds has %v, but the key allows %v", checked, allowed)
	}
}
