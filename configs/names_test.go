package configs

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func parsed(t *testing.T, l Loader, text string) *Config {
	t.Helper()
	l.File = "a.yaml"
	c, err := l.Parse([]byte(text))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return c
}

func TestBothNamesOfAKeyWorkInEverySource(t *testing.T) {
	const (
		mapping, route = "[{filter: 'a/#', topic: a}]", "[{topics: [a], upstream: core}]"
		input          = "sidecar:\n  inputs:\n    mqtt:\n      listen: 127.0.0.1:1883\n"
		other          = input + "      topic_map: [{filter: b, topic: b}]\n  routes: [{topics: [b], upstream: core}]\n"
		original       = "sidecar: {doors: {mqtt: {listen: 127.0.0.1:1883, routes: " + mapping + "}}, lanes: " + route + "}"
	)
	want := parsed(t, Loader{}, original)
	for name, got := range map[string]*Config{
		"current":  parsed(t, Loader{}, input+"      topic_map: "+mapping+"\n  routes: "+route),
		"appended": parsed(t, Loader{}, input+"  doors:\n    mqtt: {routes: "+mapping+"}\n  lanes: "+route),
		"dotted":   parsed(t, Loader{}, input+"sidecar.doors.mqtt.routes: "+mapping+"\nsidecar.lanes[0]: {topics: a, upstream: core}"),
		"merged":   parsed(t, Loader{}, input+"      routes: "+mapping+"\n  routes: "+route+"\n  <<: {lanes: [], doors: {http: {listen: ''}}}"),
		"flags":    parsed(t, Loader{Set: []string{"sidecar.doors.mqtt.routes=" + mapping, "sidecar={lanes: " + route + "}"}}, other),
		"original variables": parsed(t, Loader{Environ: []string{
			"SLUICE_SIDECAR_DOORS_MQTT_ROUTES=" + mapping, "SLUICE_SIDECAR_LANES=" + route}}, other),
		"current variables": parsed(t, Loader{Environ: []string{
			"SLUICE_SIDECAR_INPUTS_MQTT_TOPIC_MAP=" + mapping, "SLUICE_SIDECAR_ROUTES=" + route}}, other),
	} {
		if changes := Diff(want, got); len(changes)+len(got.Notes()) > 0 {
			t.Errorf("%s: changes %v, notes %q", name, changes, got.Notes())
		}
	}
	checkErrors(t, "a.yaml", map[string]string{
		other + "  lanes: " + route:                      "a.yaml:7: sidecar.routes: given twice, first on line 6; sidecar.lanes is another name",
		input + "  doors: {mqtt: {listen: localhost:1}}": "a.yaml:5: sidecar.inputs.mqtt.listen: given twice, first on line 4",
	})
}

func TestProgramsGetTheOriginalNamesAndPeopleTheCurrentOnes(t *testing.T) {
	const original, current = "sidecar.doors.http.listen", "sidecar.inputs.http.listen"
	before, c := load(t, Loader{}), load(t, Loader{Set: []string{current + "=127.0.0.1:1"}})
	changes := Diff(before, c)
	for _, key := range []string{original, current} {
		if !changes.Touch(key) || c.Origin(key).Source != FromSet || c.ProblemAt(key, "").Origin.Source != FromSet {
			t.Errorf("%s is not found", key)
		}
	}
	refused, _ := errors.AsType[*RefusedError](CheckReload(before, c))
	_, err := Loader{Set: []string{original + "=nowhere"}}.Load()
	problems, _ := errors.AsType[Problems](err)
	set := slices.IndexFunc(c.Settings(), func(s Setting) bool { return s.Origin.Source == FromSet })
	for _, key := range []string{changes[0].Key, refused.Key, problems[0].Key, c.Settings()[set].Key} {
		if key != original {
			t.Errorf("a program gets %s", key)
		}
	}
	var shown strings.Builder
	must(t, c.Show(&shown))
	for _, text := range []string{shown.String(), refused.Error(), err.Error(), DefaultYAML()} {
		if !strings.Contains(text, "inputs") || strings.Contains(text, "door") || strings.Contains(text, "lane") {
			t.Errorf("people read %s", text)
		}
	}
}

var portableOverlays = map[string]string{
	"# routes\nsidecar:\n  routes: [] # inputs\n":                                  "# routes\nsidecar:\n  lanes: [] # inputs\n",
	`{"sidecar": {"routes": [{"body": "é routes:"}], "inputs": {"http": {}}}}`:     `{"sidecar": {"lanes": [{"body": "é routes:"}], "doors": {"http": {}}}}`,
	"sidecar.routes[0].topics: routes\n'sidecar.inputs.mqtt': {limits.bytes: 1}":   "sidecar.lanes[0].topics: routes\n'sidecar.doors.mqtt': {limits.bytes: 1}",
	"x-a: &a {routes: []}\nsidecar: {<<: [*a], downlinks: {routes: {to: inputs}}}": "x-a: &a {lanes: []}\nsidecar: {<<: [*a], downlinks: {routes: {to: inputs}}}",
	"sidecar: {downlinks: {a: {tags: all || {edge}}}, routes: []}":                 "sidecar: {downlinks: {a: {tags: all || {edge}}}, lanes: []}",
	"sidecar: {lanes: []}": "sidecar: {lanes: []}",
}

func TestPortableOverlayChangesOnlyTheNamesOfKeys(t *testing.T) {
	for written, want := range portableOverlays {
		got, err := Overlay{Text: written}.Portable()
		if err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("%q became %q: %v", written, got, err)
		}
		if back := (Overlay{Text: got}).AsWritten(); strings.TrimSpace(back) != strings.TrimSpace(written) {
			t.Errorf("%q is shown as %q", written, back)
		}
	}
	if got, err := (Overlay{Text: `sidecar: {"r\x6futes": []}`}).Portable(); err == nil {
		t.Errorf("an earlier release would reject %q", got)
	}
}

func FuzzPortableOverlay(f *testing.F) {
	fixture.Slow(f)
	for written := range portableOverlays {
		f.Add(written)
	}
	const route = "sidecar:\n  routes:\n  - topics: a\n    upstream: core\n    body: "
	f.Add(route + "|\n      a")
	f.Add(route + "|+\n      a\n")
	f.Fuzz(func(t *testing.T, written string) {
		portable, err := Overlay{Text: written}.Portable()
		want, _ := overlaid(written)
		if err != nil || want == nil {
			return
		}
		if got, err := overlaid(portable); got == nil || len(Diff(want, got)) > 0 {
			t.Errorf("%q means something else than %q: %v", portable, written, err)
		}
	})
}
