package configs

import (
	"maps"
	"testing"
)

func TestCommandsStandsForADownlinkUnlessOneIsWritten(t *testing.T) {
	const edge = "roles: [sidecar]\nsidecar:\n  upstreams: {hq: {url: 'sluice://core:9443'}}\n"
	const joined = edge + "  commands: true\n"
	implied := Downlink{Upstream: "hq", From: "commands", Tags: "all || {edge}"}
	for text, want := range map[string]map[string]Downlink{
		edge:   nil,
		joined: {"commands": implied},
		joined + "  downlinks: {commands: {tags: a}}":                  {"commands": {Upstream: "hq", From: "commands", Tags: "a"}},
		joined + "  downlinks: {commands: {upstream: hq, from: jobs}}": {"commands": {Upstream: "hq", From: "jobs"}},
		joined + "  downlinks: {own: {upstream: hq, from: commands}}":  {"own": {Upstream: "hq", From: "commands"}},
		joined + "  downlinks: {own: {upstream: hq, from: jobs}}":      {"own": {Upstream: "hq", From: "jobs"}, "commands": implied},
	} {
		c, err := Loader{}.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if !maps.Equal(c.Sidecar.Downlinks, want) {
			t.Errorf("%s\nhas the downlinks %v", text, c.Sidecar.Downlinks)
		}
	}
}
