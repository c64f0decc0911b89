package configs

import (
	"slices"
	"testing"
)

const enrolledEdge = `
roles: [sidecar]
sidecar:
  remote: manage
  upstreams: {hub: {url: "sluice://core:9443"}}
`

func enrolledWith(t *testing.T, o Overlay, set ...string) *Config {
	t.Helper()
	o.Name = "overlay 1"
	c, err := Loader{File: "edge.yaml", Set: set, Overlay: o}.Parse([]byte(enrolledEdge))
	must(t, err)
	return c
}

func TestOverlayThatAnEarlierEdgeHasRewrittenIsReadAsOrdered(t *testing.T) {
	const stored = `# Rewritten for earlier releases from "sidecar:\n  commands: true\n"
sidecar: {}
sidecar.downlinks.commands.upstream: "hub"
`
	if got, want := OverlayAsOrdered(stored), "sidecar:\n  commands: true\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := OverlayAsOrdered(StoredOverlay(stored)); got != stored {
		t.Errorf("an overlay with that first line is read back as %q, want %q", got, stored)
	}
}

func TestOnlyANewOverlayNeedsTheCurrentNames(t *testing.T) {
	const text = "sidecar: {doors.http.limits.messages: 7, lanes: [{topics: [a], upstream: hub}]}"
	wantProblems(t, Overlay{Text: text}.Check(), "write inputs.http.limits.messages", "write routes")
	want := enrolledWith(t, Overlay{Text: "sidecar: {inputs.http.limits.messages: 7, routes: [{topics: [a], upstream: hub}]}"})
	for _, o := range []Overlay{{Text: text, Stored: true}, {Text: text, Fresh: true}} {
		got := enrolledWith(t, o)
		if changes := Diff(want, got); len(changes)+len(got.OverlayOmissions()) > 0 {
			t.Errorf("%+v: got the changes %v and the omissions %v, want none", o, changes, got.OverlayOmissions())
		}
	}
}

func TestStoredOverlayLosesOnlyWhatThisReleaseCannotRead(t *testing.T) {
	const text = `log.level: debug
later: 1
sidecar:
  remote: off
  upstreams: {hub: {rate: 1MiB, later: 1}}
  streams: [{name: s, topics: [a], max_bytes: 1GiB, later: {a: b}, when_full: later}]`
	c := enrolledWith(t, Overlay{Text: text, Stored: true})
	var omitted []string
	for _, p := range c.OverlayOmissions() {
		omitted = append(omitted, p.Key)
	}
	want := []string{"later", "sidecar.remote", "sidecar.upstreams.hub.later", "sidecar.streams[0].later", "sidecar.streams[0].when_full"}
	if s := c.Sidecar; !slices.Equal(omitted, want) || c.Log.Level != "debug" || s.Remote != "manage" || s.Upstreams["hub"].Rate != 1<<20 || s.Streams[0].MaxBytes != 1<<30 {
		t.Errorf("it has left out %q, and has %+v", omitted, s)
	}
}

func TestRolloutOfAnEarlierCoreIsPrintedWithTheCurrentNames(t *testing.T) {
	const (
		newer     = "# Sluice skips the edges whose release lacks: sidecar.commands\n"
		respelled = "# Sluice has given these keys the names that every release knows.\n"
	)
	for stored, want := range map[string]string{
		"# lanes\nsidecar:\n  lanes: [] # doors\n" + respelled:                      "# lanes\nsidecar:\n  routes: [] # doors\n",
		"sidecar: {commands: true, lanes: []}\n" + newer + respelled:                "sidecar: {commands: true, routes: []}\n",
		"sidecar.commands: true\n" + newer:                                          "sidecar.commands: true\n",
		`{"sidecar": {"lanes": [{"body": "é lanes:"}], "doors": {"http": {}}}}`:     `{"sidecar": {"routes": [{"body": "é lanes:"}], "inputs": {"http": {}}}}`,
		"sidecar.lanes[0].topics: lanes\n'sidecar.doors.mqtt': {limits.bytes: 1}":   "sidecar.routes[0].topics: lanes\n'sidecar.inputs.mqtt': {limits.bytes: 1}",
		"x-a: &a {lanes: []}\nsidecar: {<<: [*a], downlinks: {lanes: {to: doors}}}": "x-a: &a {routes: []}\nsidecar: {<<: [*a], downlinks: {lanes: {to: doors}}}",
		"sidecar: {downlinks: {a: {tags: all || {edge}}}, lanes: []}":               "sidecar: {downlinks: {a: {tags: all || {edge}}}, routes: []}",
		"sidecar: {routes: []}\n":                                                   "sidecar: {routes: []}\n",
	} {
		got := RolloutFile(stored)
		if err := (Overlay{Text: got}).Check(); got != want || err != nil {
			t.Errorf("%q: got %q with the problems %v, want %q", stored, got, err, want)
		}
	}
}
