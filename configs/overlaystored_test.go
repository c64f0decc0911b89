package configs

import (
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/text/keynames"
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

func TestStoredOverlayMeansTheSameWithoutTheKeyCommands(t *testing.T) {
	fixture.Slow(t)
	for _, text := range []string{
		"sidecar:\n  commands: true\n",
		"sidecar.commands: yes # for all\nlog.level: debug",
		"{sidecar: {commands: true, streams: [{name: s, topics: ['a*'], ttl: 1h}]}}",
		"x-on: &on {commands: true}\nsidecar: {<<: *on, downlinks: {commands: {ttl: 1m, tags: {edge}}}}",
		"sidecar: {commands: true, downlinks: {orders: {upstream: hub, from: commands}}}",
		"sidecar.commands: false",
	} {
		c := enrolledWith(t, Overlay{Text: text})
		stored := c.StoredOverlay(text)
		earlier := enrolledWith(t, Overlay{Text: stored})
		changes := slices.DeleteFunc(Diff(c, earlier), func(change Change) bool { return change.Key == commandsKey })
		if earlier.given(commandsKey) || len(changes) > 0 || OverlayAsOrdered(stored) != text {
			t.Errorf("%q is stored as %q, with the changes %v", text, stored, changes)
		}
	}
	for text, own := range map[string]string{"log.level: debug": "log.level=warn", "sidecar.commands: false": "sidecar.commands=true"} {
		if stored := enrolledWith(t, Overlay{Text: text}, own).StoredOverlay(text); stored != text || OverlayAsOrdered(text) != text {
			t.Errorf("%q is stored as %q", text, stored)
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

func TestPortableNamesTheKeysThatAReleaseLacks(t *testing.T) {
	for text, want := range map[string]string{
		"log.level: debug\n":                                              "",
		"sidecar: {commands: true, routes: []}\n":                         "sidecar.commands",
		"sidecar.downlinks.d: {upstream: hub, from: a, add_prefix: x/}\n": "sidecar.downlinks.d.add_prefix",
	} {
		portable, err := Overlay{Text: text}.Portable()
		must(t, err)
		if _, got := keynames.CutNewer(portable); got != want || (Overlay{Text: portable}).AsWritten() != text {
			t.Errorf("%q becomes %q", text, portable)
		}
	}
	edited := "log.level: debug\n" + keynames.NewerComment([]string{commandsKey})
	if portable, err := (Overlay{Text: edited}).Portable(); err != nil || strings.Contains(portable, "#") {
		t.Errorf("a comment that is no longer true stays: %q, %v", portable, err)
	}
}

func FuzzStoredOverlay(f *testing.F) {
	f.Add("x-on: &on {commands: true}\nsidecar: {<<: *on, downlinks: {commands: {ttl: 1m}}}")
	f.Add(originalMark + `"sidecar.commands: true"` + "\nlog.level: debug")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Loader{Overlay: Overlay{Name: "overlay 1", Text: text}}.Parse([]byte(enrolledEdge))
		if err != nil {
			return
		}
		if stored := c.StoredOverlay(text); OverlayAsOrdered(stored) != text {
			t.Errorf("%q is stored as %q", text, stored)
		}
	})
}

// TestOverlayHasNoKeyThatReleasesCouldLackUnnoticed fails when an overlay gains a key. Roll-outs must then skip the edges
// without it, and earlier releases must start with the stored text; see keynames.Newer.
func TestOverlayHasNoKeyThatReleasesCouldLackUnnoticed(t *testing.T) {
	const known = 73
	var keys []string
	for _, d := range allDeclarations() {
		if d.overlay {
			keys = append(keys, d.path)
		}
	}
	if len(keys) != known {
		t.Errorf("an overlay can set %d keys, want %d: %q", len(keys), known, keys)
	}
}
