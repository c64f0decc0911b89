// Package version reports which build of Sluice is running.
package version

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"strings"
)

// stamp is set by the linker: -X github.com/sluicemq/sluice/internal/observe/version.stamp=1.2.3.
var stamp string

// OldestPeer is the oldest release whose hosts work with this one.
const OldestPeer = "0.0.2211"

// Info identifies a build.
type Info struct {
	Version  string // the stamp, else the module version, else "(devel)"
	Revision string // abbreviated commit hash; empty if unknown
	Modified bool   // the work tree had uncommitted changes
}

// Get describes the running binary.
func Get() Info {
	build, _ := debug.ReadBuildInfo()
	return describe(stamp, build)
}

// describe combines the stamp with the toolchain's build information, which may be nil.
func describe(stamp string, build *debug.BuildInfo) Info {
	if build == nil {
		build = new(debug.BuildInfo)
	}
	info := Info{Version: cmp.Or(stamp, build.Main.Version, "(devel)")}
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			info.Revision = s.Value[:min(12, len(s.Value))]
		case "vcs.modified":
			info.Modified = s.Value == "true"
		}
	}
	return info
}

// String returns the line that `sluice version` prints. The version is its second word.
func (i Info) String() string {
	words := []string{"sluice", i.Version}
	if i.Revision != "" {
		words = append(words, i.Revision)
	}
	if i.Modified {
		words = append(words, "modified")
	}
	return strings.Join(append(words, runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH), " ")
}
