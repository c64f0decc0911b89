package configs

import (
	"maps"
	"regexp"
	"strings"
	"testing"
)

const managedEdge = `
roles: [sidecar]
sidecar:
  remote: manage
  upstreams: {core: {kind: rocketmq, namesrv: ["core:9876"], rate: 1KiB, access_key: a, secret_key: hunter2}}
  downlinks: {commands: {upstream: core, from: commands}}
  streams: [{name: own, topics: [a]}]
`

func overlaid(text string, set ...string) (*Config, error) {
	return Loader{File: "edge.yaml", Set: set, Environ: []string{"SECRET=hunter2"}, Overlay: Overlay{Name: "overlay 1", Text: text}}.Parse([]byte(managedEdge))
}

func TestOverlayReplacesListsAndAddsToTables(t *testing.T) {
	c, err := overlaid(`log.level: debug
sidecar:
  upstreams: {core: {daily_budget: 1MiB}}
  downlinks: {prices: {upstream: core, from: prices}, commands: {tags: "{edge}"}}
  streams: [{name: new, topics: [b]}]`, "log.level=error")
	must(t, err)
	s := c.Sidecar
	if u := s.Upstreams["core"]; u.Rate != 1<<10 || u.DailyBudget != 1<<20 || u.SecretKey != "hunter2" {
		t.Errorf("the upstream is %+v", u)
	}
	if len(s.Downlinks) != 2 || s.Downlinks["commands"].From != "commands" || len(s.Streams) != 1 || s.Streams[0].Name != "new" {
		t.Errorf("the downlinks are %+v, and the streams %+v", s.Downlinks, s.Streams)
	}
	if origin := c.Origin("log.level").String(); c.Log.Level != "debug" || origin != "overlay 1:1" {
		t.Errorf("the level is %s from %s", c.Log.Level, origin)
	}
}

func TestOwnerCanFreezeAnOverlayOrKeepOnlyItsStreams(t *testing.T) {
	for mode, level := range map[string]string{"off": "info", "read": "debug"} {
		c, err := overlaid("log.level: debug\nsidecar.streams: [{name: new, topics: [a]}]", "sidecar.remote="+mode)
		must(t, err)
		if c.Log.Level != level || c.Sidecar.Streams[0].Name != "new" {
			t.Errorf("with %s the level is %s, and the streams are %+v", mode, c.Log.Level, c.Sidecar.Streams)
		}
	}
	if mode := load(t, Loader{}).Sidecar.Remote; mode != "off" {
		t.Errorf("the default is %s", mode)
	}
}

func TestStreamsOfAnOverlayOutlastTheirLocalRemoval(t *testing.T) {
	for _, how := range []string{"drain", "transfer", "discard"} {
		text, removal := "sidecar.streams: [{name: new, topics: [a]}]", "sidecar.removed_streams."+how+"=[new, old]"
		if _, err := overlaid(text, removal); err == nil || !strings.Contains(err.Error(), "overlay 1") {
			t.Errorf("%s: the error does not name the overlay: %v", how, err)
		}
		c, err := overlaid(text, removal, "sidecar.remote=off")
		must(t, err)
		if s := c.Sidecar.StreamSettings(); s.Policies[0].Name != "new" || len(s.Removed) != 1 || string(s.Removed["old"]) != how {
			t.Errorf("%s: the streams are %+v", how, s)
		}
	}
}

var forbiddenOverlays = map[string]string{
	"data: /tmp":                                                               "can set only",
	"sidecar.remote: manage":                                                   "can set only",
	"reload: {window: 0s}":                                                     "can set only",
	"sidecar: {inputs: {http: {listen: ':80'}}}":                               "can set only",
	"sidecar.upstreams.core.namesrv: ['other:1']":                              "can set only",
	"x-a: &a {secret_key: x}\nsidecar: {upstreams: {core: {<<: *a}}}":          "can set only",
	"sidecar: {routes: [{topics: [a], upstream: core, body: '${SECRET}'}]}":    "cannot expand",
	"sidecar: {routes: [{topics: ['${env:SECRET}'], upstream: core}]}":         "cannot expand",
	"sidecar: {downlinks: {commands: {tags: '${file:/etc/sluice/a.secret}'}}}": "cannot expand",
}

func TestOverlayCannotReachTheHost(t *testing.T) {
	for text, cause := range forbiddenOverlays {
		_, atEdge := overlaid(text)
		for _, err := range []error{atEdge, Overlay{Name: "f", Text: text}.Check()} {
			if err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s: %v, want %q", text, err, cause)
			}
		}
	}
	if _, err := overlaid("sidecar.upstreams.cor.rate: 1KiB"); err == nil || !strings.Contains(err.Error(), "the nearest is core") {
		t.Errorf("an unknown upstream: %v", err)
	}
	for _, d := range allDeclarations() {
		if d.overlay && (d.secret || d.file || d.format == formatPath || d.reload != reloadLive) {
			t.Errorf("an overlay may set %s", d.path)
		}
	}
}

func FuzzOverlay(f *testing.F) {
	for text := range maps.Keys(forbiddenOverlays) {
		f.Add(text)
	}
	f.Add("sidecar: {upstreams: ~, doors: {http: {limits: {bytes: 1}}}, lanes: [{topics: [a], upstream: core}]}")
	allowed := regexp.MustCompile(`^(log\.level|sidecar\.(streams|removed_streams|lanes|downlinks|doors\.\w+\.limits|upstreams\.core\.(rate|daily_budget|linger|profile|fresh_share)))`)
	own, _ := overlaid("{}")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := overlaid(text)
		if err != nil {
			return
		}
		for _, change := range Diff(own, c) {
			if !allowed.MatchString(change.Key) || strings.Contains(change.New, "hunter2") && !strings.Contains(text, "hunter2") {
				t.Errorf("the overlay has made the change %+v", change)
			}
		}
	})
}
