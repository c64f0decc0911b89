package configs

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestEditsThatAnOverlayHides(t *testing.T) {
	fixture.Slow(t)
	const a, b, c = "{topics: [a], upstream: core}", "{topics: [b], upstream: core}", "{topics: [c], upstream: core}"
	const changedA, changedB = "{topics: [a], upstream: core, set: [x=y]}", "{topics: [b], upstream: core, set: [x=y]}"
	routes := func(list ...string) string { return "sidecar.routes=[" + strings.Join(list, ",") + "]" }
	load := func(overlay, base string, edits ...string) *Config {
		o := Overlay{Name: "overlay 1", Text: strings.Replace(overlay, "=", ": ", 1), Base: base}
		config, err := Loader{Set: append([]string{routes(a, b)}, edits...), Overlay: o}.Parse([]byte(managedEdge))
		must(t, err)
		return config
	}
	for _, tt := range []struct{ overlay, edit, want string }{
		{routes(changedA, changedB), routes(a, b), ""},
		{routes(changedA, changedB), "log.level=debug", ""},
		{routes(changedA, changedB), routes(a, b, c), "sidecar.lanes"},
		{routes(changedA, changedB), routes(a), "sidecar.lanes"},
		{routes(changedA, changedB), routes(b, a), "sidecar.lanes"},
		{routes(changedA, changedB), routes(changedA, changedB), ""},
		{routes(changedA, changedB, c), routes(a, b, c), ""},
		{routes(changedA), routes(a), ""},
		{"log.level=warn", "log.level=debug", "log.level"},
		{"log.level=warn", "log.level=warn", ""},
		{"sidecar.upstreams.core.rate=1MiB", "sidecar.upstreams.core.rate=0", "sidecar.upstreams.core.rate"},
		{"sidecar.upstreams.core.rate=1MiB", "sidecar.upstreams.core.daily_budget=1GiB", ""},
		{"sidecar.downlinks.commands.tags=x", "sidecar.downlinks.commands.tags=y", "sidecar.downlinks.commands.tags"},
	} {
		base := load(tt.overlay, "").OverlayBase()
		edited, got := load(tt.overlay, base, tt.edit), ""
		for _, p := range edited.HiddenEdits() {
			got += p.Key
		}
		if got != tt.want || edited.OverlayBase() != base {
			t.Errorf("%s under %s hides %q, want %q; the base is %s, want %s", tt.edit, tt.overlay, got, tt.want, edited.OverlayBase(), base)
		}
	}
}

func TestUnexpandedShowsNoVariableOrControlCharacter(t *testing.T) {
	c, err := Loader{Environ: []string{"V=tok", "N=4321"}}.Parse([]byte(`
sidecar:
  upstreams:
    a: {kind: mqtt, url: "mqtt://hub:${N}", user: "${V}", password: "literal${V}"}
    b: {kind: nats, url: "nats://tok@hub:4222", stream: S, rate: "${N}"}
  routes: [{topics: [t], upstream: a, set: ["x=${V}", y=z]}, {topics: [t], upstream: b, set: ["p=\e\u202e"]}]`))
	must(t, err)
	var text strings.Builder
	must(t, c.Unexpanded().Show(&text))
	for _, hidden := range []string{"tok\"", "tok ", "tok@", "4321", "literal", "\x1b", "\u202e"} {
		if strings.Contains(text.String(), hidden) {
			t.Errorf("the text has %q", hidden)
		}
	}
	for _, want := range []string{`user: "${V}"`, `["x=${V}", y=z]`, `"nats://********@hub:4222"`, `"p=\x1b\u202e"`} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the text lacks %s", want)
		}
	}
}
