package configs

import (
	"strings"
	"testing"
)

func TestLinksAndLanesAreChecked(t *testing.T) {
	for _, c := range []struct{ upstream, lane, want string }{
		{"profile: lte, profiles: [{name: lte, rate: 1MiB}], timeout: 5m", "failover: [b], set: ['x={host}']", ""},
		{"profile: lte", "", `no profile is named "lte"`},
		{"profiles: [{name: default}]", "", "profiles[0].name"},
		{"profiles: [{rate: 1MiB}]", "", "profiles[0].name"},
		{"linger: 61s", "", "a.linger"},
		{"linger: -1s", "", "a.linger"},
		{"profiles: [{name: lte, linger: 2m}]", "", "a.profiles[0].linger"},
		{"fresh_share: 100", "", "a.fresh_share"},
		{"stall_after: 1s", "", "less than timeout"},
		{"", "failover: [c]", `no upstream is named "c"`},
		{"", "failover: [a]", "named twice"},
		{"", "failover: [b]}, {topics: ['*'], upstream: b", "has no effect"},
		{"", "filter: 'a >'", "routes[0].filter"},
		{"", "rename: '{tag}'", "routes[0].rename"},
		{"", "rename: 'a b'", "routes[0].rename"},
		{"", "remove: [SLUICE_EDGE]", "routes[0].remove: SLUICE_EDGE must stay"},
		{"", "set: [x]", `routes[0].set: "x": want name=value`},
	} {
		_, err := Loader{File: write(t, `
sidecar:
  upstreams:
    a: {kind: rocketmq, namesrv: ["a:1"], `+c.upstream+`}
    b: {kind: rocketmq, namesrv: ["b:1"]}
  routes: [{topics: [t], upstream: a, `+c.lane+`}]
`)}.Load()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
