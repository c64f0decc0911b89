package configs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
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

func TestOnlyASidecarLingersByDefaultAndOnlyToACore(t *testing.T) {
	const core, profiles = "url: 'sluice://core:9443'", "profiles: [{name: lte}, {name: wifi, linger: 0s}]"
	for _, c := range []struct {
		role, upstream string
		own, lte       time.Duration
	}{
		{RoleSidecar, core, 250 * time.Millisecond, 250 * time.Millisecond},
		{RoleSidecar, core + ", linger: 0s", 0, 250 * time.Millisecond},
		{RoleSidecar, core + ", linger: 1m", time.Minute, 250 * time.Millisecond},
		{RoleSidecar, "namesrv: ['a:1']", 0, 0},
		{RoleSidecar, "url: 'https://a/'", 0, 0},
		{RoleBroker, "kind: rocketmq, url: 'wss://core:9443'", 0, 0},
	} {
		text := fmt.Sprintf("roles: [%s]\n%[1]s: {upstreams: {a: {%s, %s}}, routes: [{topics: [t], upstream: a}]}", c.role, c.upstream, profiles)
		loaded, err := Loader{File: write(t, text)}.Load()
		if err != nil {
			t.Fatal(err)
		}
		u := loaded.Forwarding().Upstreams["a"]
		got := []Duration{u.Linger, u.Profiles[0].Linger, u.Profiles[1].Linger}
		if want := []Duration{Duration(c.own), Duration(c.lte), 0}; !slices.Equal(got, want) {
			t.Errorf("%s with %s: got %v, want %v", c.role, c.upstream, got, want)
		}
	}
}
