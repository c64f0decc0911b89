package configs

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestHintForAKeyIsRightOrAbsent(t *testing.T) {
	const up = "sidecar.upstreams.a."
	for key, meant := range map[string]string{
		"edge": "sidecar", "outputs": "sidecar.upstreams", "inputs": "sidecar.inputs", "store": "broker.store or sidecar.store",
		"sidecar.mqtt": "sidecar.inputs.mqtt", "sidecar.door": "sidecar.inputs", "sidecar.edgeId": "sidecar.edge_id",
		"sidecar.data": "data", "sidecar.inputs.upstreams": "sidecar.upstreams", "sidecar.inputs.mqtt.port": "sidecar.inputs.mqtt.listen",
		up + "type": up + "kind", up + "username": up + "user", up + "bootstrap.servers": up + "url", up + "topics": "sidecar.routes",
		up + "tls.ca_file": up + "tls.ca", "sidecar.routes[0].to": "sidecar.routes[0].upstream",
		"version": "", "sidecar.tls": "", "broker.timeout": "", up + "retain": "", up + "name": "", "sidecar.inputs.kafka": "",
		"sidecar.store.min_bytes": "", "sidecar.inputs.http.batch": "",
	} {
		want := "unknown key; did you mean " + meant + "?"
		if meant == "" {
			want = "unknown key; " + seeReference
		}
		checkErrors(t, "a.yaml", map[string]string{key + ": x": want})
	}
}

func TestHintsForValuesAndSyntax(t *testing.T) {
	checkErrors(t, "a.yaml", map[string]string{
		"roles: edge": "did you mean sidecar?", "roles: core": "did you mean namesrv and broker?", "roles: proxy": "want one of namesrv",
		"sidecar.upstreams: [{url: nats://a}]": "as in upstreams: {NAME: {url: URL}}", soleUpstream("tls: true"): "as in tls: {enabled: true}",
		soleUpstream("kind: JetStream"):                                     "did you mean nats?",
		"sidecar:\n  routes:\n    - topics:\u00a0a\n      upstream: core\n": "a.yaml:3: " + wantPlainSpaces,
	})
}

func TestEverySynonymLeadsToAKey(t *testing.T) {
	sections := []string{""}
	for _, d := range allDeclarations() {
		if suffix, ok := map[kind]string{section: "", list: "[0]", table: "." + wildcard}[d.kind]; ok {
			sections = append(sections, d.path+suffix)
		}
	}
	for _, entry := range slices.Concat(keySynonyms, keyAdvice) {
		for place := range strings.FieldsSeq(entry.places) {
			word, used := strings.Fields(entry.words)[0], false
			for _, section := range sections {
				if findTerm([]term{{place, word, "found"}}, section, word) == "" {
					continue
				}
				used = true
				if meant := meantKey(section, word); slices.Contains(keySynonyms, entry) && newSchema().lookup(meant) == nil {
					t.Errorf("%s in %q leads to the unknown key %q", word, section, meant)
				}
			}
			if !used {
				t.Errorf("%s has the unknown place %s", word, place)
			}
		}
	}
	for _, entry := range valueSynonyms {
		word := strings.Fields(entry.words)[0]
		if !slices.ContainsFunc(allDeclarations(), func(d declaration) bool { return strings.Contains(d.valueHint(word), entry.meaning) }) {
			t.Errorf("no key %s has the value %s", entry.places, entry.meaning)
		}
	}
}

func TestOnlyAVariableThatResemblesAKeyStopsAStart(t *testing.T) {
	for name := range strings.FieldsSeq("VERSION HOME DIR USER TOKEN URL NAME DATE DEBUG IMAGE_TAG BUILD_DATE DOWNLOAD_URL SHA256 PORT SIDECAR_INPUTS_MQTT_PORT") {
		c := load(t, Loader{Environ: []string{envPrefix + name + "=1"}})
		if len(c.Notes()) != 1 || !strings.Contains(c.Notes()[0], envPrefix+name) || len(c.Mistakes()) > 0 {
			t.Errorf("%s: notes %q, mistakes %v", name, c.Notes(), c.Mistakes())
		}
	}
	for name, want := range map[string]string{
		"DATA_DIR": "SLUICE_DATA?", "ROLE": "SLUICE_ROLES?", "LOGLEVEL": "SLUICE_LOG_LEVEL?", "EDGE_ID": "SLUICE_SIDECAR_EDGE_ID?",
		"ACCESS_AUTH": "SLUICE_ACCESS_AUTHENTICATION?", "SIDECAR_DOORS_HTTP_ADDRESS": "SLUICE_SIDECAR_INPUTS_HTTP_LISTEN?",
		"SIDECAR_UPSTREAMS_CORE_USERNAME": "SLUICE_SIDECAR_UPSTREAMS_CORE_USER?", "CONFG": "SLUICE_CONFIG?", "CONFIG_FILE": "SLUICE_CONFIG?",
		"BROKER_THREADS": seeReference, "SIDCAR_UPSTREAMS_HUB_URL": seeReference, "UPSTREAMS_HUB_URL": seeReference,
	} {
		_, err := Loader{Environ: []string{envPrefix + name + "=1"}}.Load()
		if err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
}

func TestMistakesAreUnusedSectionsAndMistypedFilters(t *testing.T) {
	const mqtt = "sidecar.inputs.mqtt.listen: 127.0.0.1:1883\n"
	const two = "sidecar.upstreams: {core: {namesrv: a:1}, b: {namesrv: b:1}}\n"
	for _, tt := range []struct{ text, want string }{
		{"roles: broker\n" + mqtt, "a.yaml:2: sidecar: has no effect, because roles does not include sidecar"},
		{"roles: broker\nsidecar.inputs.http.listen: 127.0.0.1:9801", "sidecar: has no effect"},
		{"roles: sidecar\nnamesrv.listen: 0.0.0.0:9876", "namesrv: has no effect"},
		{"controller.id: a", "controller: has no effect"},
		{"broker.replication.min_in_sync: 2", "broker.replication: has no effect, because it has no role"},
		{"admin.tls: {cert: a, key: b}", "admin: has no effect, because it has no listen address"},
		{"sidecar.inputs.mqtt: {}", "a.yaml:1: sidecar.inputs.mqtt: has no effect, because it lacks listen"},
		{"sidecar.inputs.syslog.topic: syslog", "sidecar.inputs.syslog: has no effect"},
		{two, "sidecar.upstreams.b: has no effect"},
		{mqtt + "sidecar.inputs.mqtt.topic_map: [{filter: sensors/*, topic: a}]", "topic_map[0].filter"},
		{"sidecar.downlinks.a: {upstream: core, from: a, tags: 'all, shop-7'}", "separate tags with ||"},

		{two + "sidecar.routes: [{topics: a, upstream: core, failover: b}]", ""},
		{two + "sidecar.downlinks.a: {upstream: b, from: a}", ""},
		{"admin: {listen: '', allowed_hosts: a}", ""},
		{"roles: namesrv\ngateway.listen: 127.0.0.1:1\nbroker.namesrv: [a:1, b:1]", ""},
		{"broker.replication.role: master", ""}, // a note on min_in_sync
		{DefaultYAML(), ""},
		{strings.Replace(DefaultYAML(), "[namesrv, broker, sidecar]", "namesrv", 1), ""},
	} {
		got := Problems(parsed(t, Loader{}, tt.text).Mistakes())
		if len(got) != min(len(tt.want), 1) || !strings.Contains(got.Error(), tt.want) {
			t.Errorf("%.200q: got %v, want %q", tt.text, got, tt.want)
		}
	}
	if got := parsed(t, Loader{Set: []string{"roles=broker"}}, mqtt).Notes(); len(got) > 0 {
		t.Errorf("a flag that selects a role of a shared file: %q", got)
	}
}

func TestExamplesHaveNoMistakes(t *testing.T) {
	fixture.Slow(t)
	files, err := filepath.Glob("examples/*.yaml")
	must(t, err)
	loaders := []Loader{{File: "examples/edge-auto.yaml", Set: []string{"cluster.self=witness"}}}
	for _, file := range append(files, "../systemd/sluice.yaml", "../deploy/image/sluice.yaml") {
		loaders = append(loaders, Loader{File: file, Outside: true})
	}
	for _, l := range loaders {
		c, shown := load(t, l), new(strings.Builder)
		must(t, c.Show(shown))
		again := parsed(t, Loader{Outside: true}, shown.String())
		if got := slices.Concat(c.Mistakes(), again.Mistakes()); len(got) > 0 {
			t.Error(got)
		}
	}
}
