package configs

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// differingKeys returns the keys that both configurations share with other digests.
func differingKeys(a, b *Config) (keys []string) {
	ours, theirs := a.SharedDigests(), b.SharedDigests()
	for _, key := range slices.Sorted(maps.Keys(ours)) {
		if digest, ok := theirs[key]; ok && digest != ours[key] {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestSharedDigests(t *testing.T) {
	fixture.Slow(t)
	const core = "sidecar.upstreams.core."
	file := write(t, `
roles: [sidecar]
access: {admin: {user: root, password: first}}
sidecar:
  upstreams: {core: {kind: rocketmq, namesrv: ["a:1", "b:1"], access_key: u, secret_key_file: `+write(t, "first")+`}}
  replication: {role: master, id: 1}
`)
	base := load(t, Loader{File: file})
	for setting, want := range map[string]string{
		"sidecar.replication={role: slave, id: 2, listen: '127.0.0.1:1', master: '127.0.0.1:2'}": "",
		"sidecar.inputs.http.listen=127.0.0.1:3":                                                 "",
		"sidecar.store.dir=/elsewhere":                                                           "",
		"sidecar.store.max_age=3d":                                                               "",
		"broker.store.max_age=1h":                                                                "",
		core + "namesrv=b:1,a:1":                                                                 "",
		core + "secret_key_file=" + write(t, "first"):                                            "",
		core + "secret_key_file=" + write(t, "second"):                                           core + "secret_key_file",
		core + "namesrv=a:1":                                                                     core + "namesrv",
		"access.admin.password=second":                                                           "access.admin.password",
		"access.inner={user: own, password: own}":                                                "",
		"sidecar.store.max_age=3s":                                                               "sidecar.store.max_age",
		"sidecar.replication.min_in_sync=2":                                                      "sidecar.replication.min_in_sync",
		"sidecar.routes=[{topics: [orders], upstream: core}]":                                    "sidecar.lanes[0].topics",
		"sidecar.streams=[{name: s, topics: [t]}]":                                               "sidecar.streams",
		"sidecar.upstreams.other={kind: rocketmq, namesrv: ['c:1']}":                             "sidecar.upstreams",
	} {
		if got := strings.Join(differingKeys(base, load(t, Loader{File: file, Set: []string{setting}})), " "); got != want {
			t.Errorf("with %s, %q differ; want %q", setting, got, want)
		}
	}
}

func TestHostKeysExist(t *testing.T) {
	for _, pattern := range hostKeys {
		found := false
		for _, role := range append([]string{"access"}, storeRoles[:]...) {
			newSchema().key(role).walk("", func(key string, _ *node) { found = found || matchesKey(pattern, key) })
		}
		if !found {
			t.Errorf("no key matches %s", pattern)
		}
	}
}
