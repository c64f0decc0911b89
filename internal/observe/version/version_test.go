package version

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestStampTakesPrecedenceOverBuildInfo(t *testing.T) {
	build := func(modified string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Version: "v0.4.0"}, Settings: []debug.BuildSetting{
			{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: modified},
		}}
	}
	platform := " " + runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH
	for want, got := range map[string]Info{
		"sluice 1.2.3 0123456789ab":           describe("1.2.3", build("false")),
		"sluice v0.4.0 0123456789ab modified": describe("", build("true")),
		"sluice 1.2.3":                        describe("1.2.3", nil),
		"sluice (devel)":                      describe("", nil),
	} {
		if got.String() != want+platform {
			t.Errorf("got %q, want %q", got, want+platform)
		}
	}
}
