package configs

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRefusedReloadCountsFurtherKeys(t *testing.T) {
	old := load(t, Loader{})
	next := load(t, Loader{Set: []string{"roles=broker", "broker.name=b", "log.level=warn"}})
	refused, ok := errors.AsType[*RefusedError](CheckReload(old, next))
	if !ok || refused.Key != "roles" || refused.AlsoFixed != 1 {
		t.Fatalf("got %+v", refused)
	}
	if err := CheckReload(old, load(t, Loader{Set: []string{"log.level=warn"}})); err != nil {
		t.Errorf("got %v", err)
	}
}

// TestCutFileOpensNoDoor: what the end of a file said is not off because the end is gone.
func TestCutFileOpensNoDoor(t *testing.T) {
	users := []string{"access.admin.user=a", "access.admin.password=p"}
	guarded := load(t, Loader{Set: append(users, "access.authentication=true", "access.authorization=true")})
	for _, set := range [][]string{nil, append(users, "access.authentication=true")} {
		if err := CheckReload(guarded, load(t, Loader{Set: set})); err == nil || !strings.Contains(err.Error(), "write false") {
			t.Errorf("with %q: %v", set, err)
		}
	}
	if err := CheckReload(guarded, load(t, Loader{Set: []string{"access.authentication=false", "access.authorization=false"}})); err != nil {
		t.Error(err)
	}
}

func TestReloadableKeysExist(t *testing.T) {
	// The keys that the first release could reload, with everything below them.
	for _, pattern := range strings.Fields(`log.level reload access.(authentication|authorization|unsigned_remote_operators|admin|inner)
		sidecar.inputs.\w+.limits sidecar.inputs.\w+.users
		sidecar.inputs.\w+.unix.users sidecar.inputs.\w+.unix.groups sidecar.inputs.mqtt.topic_map sidecar.upstreams sidecar.routes
		sidecar.dead_letters sidecar.downlinks sidecar.streams sidecar.removed_streams`) {
		found, keys := false, regexp.MustCompile("^"+pattern+`\b`)
		for _, d := range allDeclarations() {
			if keys.MatchString(d.path) {
				if found = true; !mayChange(d.path) {
					t.Errorf("%s needs a restart", d.path)
				}
			}
		}
		if !found {
			t.Errorf("no key matches %s", pattern)
		}
	}
}

func TestDiffKnowsStreamsByNameNotByPlace(t *testing.T) {
	with := func(streams string) *Config {
		return load(t, Loader{Set: []string{"sidecar.streams=[" + streams + "]"}})
	}
	const a, b = "{name: a, topics: [a], ttl: 1h}", "{name: b, topics: [b]}"
	if got := strings.Join(Diff(with(a), with(b+","+a)).Keys(), " "); got != "sidecar.streams[b].name sidecar.streams[b].topics sidecar.streams" {
		t.Errorf("one is put first: %s", got)
	}
	if got := Diff(with(a+","+b), with(b+","+a)); len(got) != 1 || got[0].New != "[b, a]" || got[0].Restart {
		t.Errorf("two change places: %+v", got)
	}
}
