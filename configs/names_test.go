package configs

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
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

const (
	topicMap  = "[{filter: 'a/#', topic: a}]"
	oneRoute  = "[{topics: [a], upstream: core}]"
	mqttInput = "sidecar:\n  inputs:\n    mqtt:\n      listen: 127.0.0.1:1883\n"
)

// filesWithOldNames all mean the same. Each has the errors that it gets as a configuration file.
var filesWithOldNames = map[string][]string{
	"sidecar: {doors: {mqtt: {listen: 127.0.0.1:1883, routes: " + topicMap + "}}, lanes: " + oneRoute + "}": {
		"a.yaml:1: sidecar.inputs: the key doors has been renamed; write inputs",
		"a.yaml:1: sidecar.inputs.mqtt.topic_map: the key routes has been renamed; write topic_map",
		"a.yaml:1: sidecar.routes: the key lanes has been renamed; write routes",
	},
	mqttInput + "  doors:\n    mqtt: {topic_map: " + topicMap + "}\n  lanes: " + oneRoute:                                    {"a.yaml:5: sidecar.inputs: the key doors", "a.yaml:7: sidecar.routes: the key lanes"},
	mqttInput + "sidecar.doors.mqtt.routes: " + topicMap + "\nsidecar.lanes[0]: {topics: a, upstream: core}":                 {"write sidecar.inputs.mqtt.topic_map", "write sidecar.routes[0]"},
	mqttInput + "      routes: " + topicMap + "\n  routes: " + oneRoute + "\n  <<: {lanes: [], doors: {http: {listen: ''}}}": {"write topic_map", "write routes", "write inputs"},
}

func wantProblems(t *testing.T, err error, want ...string) {
	t.Helper()
	problems, _ := errors.AsType[Problems](err)
	for _, text := range want {
		if len(problems) != len(want) || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %d problems, one with %q", err, len(want), text)
		}
	}
}

func TestOldNameInAFileIsAnErrorThatGivesTheNewOne(t *testing.T) {
	for text, want := range filesWithOldNames {
		_, err := parseFile("a.yaml", text)
		wantProblems(t, err, want...)
	}
	checkErrors(t, "a.yaml", map[string]string{"sidecar.doors.http.users=hunter2: 1": "write sidecar.inputs.http.users"})
}

func TestSavedFileMayHaveOldNames(t *testing.T) {
	want := parsed(t, Loader{}, mqttInput+"      topic_map: "+topicMap+"\n  routes: "+oneRoute)
	for text := range filesWithOldNames {
		got := parsed(t, Loader{OldNames: true}, text)
		if changes := Diff(want, got); len(changes)+len(got.Notes()) > 0 {
			t.Errorf("%q: got the changes %v and the notes %q, want none", text, changes, got.Notes())
		}
	}
}

var currentNames = strings.NewReplacer("lanes", "routes", "doors", "inputs", "mqtt.routes", "mqtt.topic_map",
	"LANES", "ROUTES", "DOORS", "INPUTS", "MQTT_ROUTES", "MQTT_TOPIC_MAP")

func wantSameSidecar(t *testing.T, old, current Loader) {
	t.Helper()
	const enableMQTT = "sidecar.inputs.mqtt.listen=127.0.0.1:1883" // which its topic map needs
	old.Set = append(old.Set, enableMQTT)
	current.Set = append(current.Set, enableMQTT)
	got, want := load(t, old).Sidecar, load(t, current).Sidecar
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v%v gives %+v, want %+v", old.Set, old.Environ, got, want)
	}
}

func TestOldNameInAFlagOrVariableIsAnErrorExceptBesideASavedFile(t *testing.T) {
	for flag, want := range map[string]string{
		"sidecar.lanes=" + oneRoute:              "--set: sidecar.routes: the key sidecar.lanes has been renamed; write sidecar.routes",
		"sidecar={lanes: " + oneRoute + "}":      "write routes",
		"sidecar.doors.http.listen=":             "write sidecar.inputs.http.listen",
		"sidecar.inputs.mqtt.routes=" + topicMap: "write sidecar.inputs.mqtt.topic_map",
	} {
		_, err := Loader{Set: []string{flag}}.Load()
		wantProblems(t, err, want)
		wantSameSidecar(t, Loader{Set: []string{flag}, OldNames: true}, Loader{Set: []string{currentNames.Replace(flag)}})
	}
	for variable, want := range map[string]string{
		"SLUICE_SIDECAR_LANES=" + oneRoute:              "env SLUICE_SIDECAR_LANES: sidecar.routes: the variable has been renamed; write SLUICE_SIDECAR_ROUTES",
		"SLUICE_SIDECAR={lanes: " + oneRoute + "}":      "write routes",
		"SLUICE_SIDECAR_DOORS_HTTP_LISTEN=":             "write SLUICE_SIDECAR_INPUTS_HTTP_LISTEN",
		"SLUICE_SIDECAR_DOORS_MQTT_ROUTES=" + topicMap:  "write SLUICE_SIDECAR_INPUTS_MQTT_TOPIC_MAP",
		"SLUICE_SIDECAR_INPUTS_MQTT_ROUTES=" + topicMap: "write SLUICE_SIDECAR_INPUTS_MQTT_TOPIC_MAP",
	} {
		// A placeholder would excuse a variable that is merely unknown.
		const file = "data: d${SLUICE_SIDECAR_DOORS_HTTP_LISTEN:-}"
		_, err := Loader{File: "a.yaml", Environ: []string{variable}}.Parse([]byte(file))
		wantProblems(t, err, want)
		wantSameSidecar(t, Loader{Environ: []string{variable}, OldNames: true}, Loader{Environ: []string{currentNames.Replace(variable)}})
	}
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
	_, err := Loader{Set: []string{current + "=nowhere"}}.Load()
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
