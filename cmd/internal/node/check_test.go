package node

import (
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/resources"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// everyListener enables all roles and listeners, on ports that the kernel selects.
var everyListener = []string{
	"roles=[namesrv, controller, broker, sidecar]", "admin.listen=127.0.0.1:0", "namesrv.listen=127.0.0.1:0", "gateway.listen=127.0.0.1:0",
	"controller={listen: '127.0.0.1:0', peer_listen: '127.0.0.1:0'}", "broker={listen: '127.0.0.1:0', namesrv: [], store: {segment: 8MiB, index: false}}",
	"sidecar.inputs={rocketmq: {listen: '127.0.0.1:0'}, http: {listen: '127.0.0.1:0'}, mqtt: {listen: '127.0.0.1:0'}, syslog: {tcp: '127.0.0.1:0'}}",
	"sidecar.store={segment: 8MiB, index: false}",
}

// checkAndOpen returns the result of Check, which must leave the data directory alone, and the error of Open.
func checkAndOpen(t *testing.T, settings ...string) (found string, opened error) {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	loader := configs.Loader{Set: slices.Concat([]string{"data=" + data}, everyListener, settings)}
	c, err := loader.Load()
	if err != nil {
		t.Fatalf("%q: %v", settings, err)
	}
	found = configs.Problems(Check(c, false)).Error()
	if _, err := os.Stat(data); err == nil {
		t.Errorf("%q: Check has created the data directory", settings)
	}
	n, err := Open(Options{Loader: loader, Network: noDialing{}})
	if err == nil {
		stopped, stop := context.WithCancel(t.Context())
		stop()
		_ = n.Run(stopped)
	}
	return found, err
}

// noDialing is the system's network without outgoing connections.
type noDialing struct{}

func (noDialing) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (noDialing) Dial(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }

// pathKeys returns the keys below a section that name a file or a directory. Upstreams are named core.
func pathKeys(section reflect.Type, prefix string) (keys []string) {
	for field := range section.Fields() {
		key := prefix + field.Tag.Get("koanf")
		switch {
		case field.Tag.Get("format") == "path":
			keys = append(keys, key)
		case field.Type.Kind() == reflect.Struct && field.IsExported():
			keys = append(keys, pathKeys(field.Type, key+".")...)
		case field.Type.Kind() == reflect.Map && field.IsExported():
			keys = append(keys, pathKeys(field.Type.Elem(), key+".core.")...)
		}
	}
	return keys
}

// TestCheckCoversEveryPath finds its keys in the configuration's type, so it fails for a new one that Check ignores.
func TestCheckCoversEveryPath(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	fixture.WriteFile(t, filepath.Join(dir, "file"), "")
	cert, key := fixture.Certificate(t)
	needs := map[string][]string{
		"access.admin.password_file": {"access.admin.user=a"}, "access.inner.password_file": {"access.inner.user=a"},
		"gateway.authority": {"access={authentication: true, admin: {user: a, password: b}}"},
	}
	for _, role := range []string{"sidecar", "broker"} {
		core := role + ".upstreams.core."
		needs[core+"secret_key_file"] = []string{core + "access_key=a"}
		needs[core+"password_file"] = []string{core + "user=a"}
		needs[core+"credentials"] = []string{role + ".upstreams={core: {kind: nats, stream: S, url: 'nats://127.0.0.1:1'}}"}
	}
	for _, name := range pathKeys(reflect.TypeFor[configs.Config](), "") {
		settings := needs[name]
		if section, _, isTLS := strings.Cut(name, ".tls."); isTLS {
			settings = []string{section + ".tls.cert=" + cert, section + ".tls.key=" + key}
			if strings.HasSuffix(section, ".upstreams.core") {
				settings = append(settings, section+".tls.enabled=true")
			}
		}
		if strings.HasPrefix(name, "http.") {
			settings = append(settings, "http.listen=127.0.0.1:0", "broker.namesrv=127.0.0.1:1")
		}
		credentials := strings.HasSuffix(name, ".upstreams.core.credentials")
		if strings.HasPrefix(name, "broker.upstreams.") { // a process with a sidecar has none
			settings = append(settings, "roles=[namesrv, broker]")
			if !credentials {
				settings = append(settings, "broker.upstreams.core.namesrv=127.0.0.1:1")
			}
		}
		for _, path := range []string{filepath.Join(dir, "file"), filepath.Join(dir, "file", "below")} {
			value := cmp.Or(map[string]string{"sidecar.inputs.mqtt.listen": "unix:" + path}[name], path)
			found, err := checkAndOpen(t, append(slices.Clip(settings), name+"="+value)...)
			if !strings.Contains(found, ": "+name+": ") && !strings.Contains(found, filepath.Join(dir, "file")) || err == nil && !credentials {
				t.Errorf("%s=%s: Check found %q, and Open returned %v", name, value, found, err)
			}
		}
	}
}

func TestCheckAgreesWithOpen(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = busy.Close() }()
	dir := t.TempDir()
	cert, _ := fixture.Certificate(t)
	_, otherKey := fixture.Certificate(t)
	fixture.WriteFile(t, filepath.Join(dir, enroll.DirName), "")
	if err := os.Symlink("unmounted/data", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	for settings, want := range map[string]string{
		"log.level=info":                                                   "",
		"admin.listen=" + busy.Addr().String():                             "admin.listen: cannot listen",
		"namesrv.listen=192.0.2.1:0":                                       "namesrv.listen: cannot listen",
		"sidecar.inputs.syslog.udp=192.0.2.1:0":                            "syslog.udp: cannot listen",
		"data=" + dir + " sidecar.upstreams.core.url=sluice://127.0.0.1:1": "is not a directory",
		"access.authentication=true":                                       "no super user",
		"data=" + dir + "/link":                                            "no such file",
		"broker.tls.cert=" + cert + " broker.tls.key=" + otherKey:          "does not match",
		"broker.store.dir=" + dir + "/s sidecar.store.dir=" + dir + "/s/":  "cannot share",
		"sidecar.inputs.http.unix.path=" + dir + "/a sidecar.inputs.http.unix.groups=no-such-group": "no-such-group",
	} {
		found, err := checkAndOpen(t, strings.Fields(settings)...)
		if !strings.Contains(found, want) || (found == "") != (err == nil) {
			t.Errorf("%s: Check found %q, and Open returned %v; want %q", settings, found, err, want)
		}
	}
}

func TestCheckOfMemory(t *testing.T) {
	c, err := configs.Loader{}.Load()
	if err != nil {
		t.Fatal(err)
	}
	for own, problems := range map[string]int{"": 1, "20MiB": 0} {
		k := &checker{c: c}
		if k.memory(func(string) (string, bool) { return own, true }, resources.CgroupLimit{Bytes: 32 << 20, File: "memory.max"}); len(k.problems) != problems {
			t.Errorf("GOMEMLIMIT=%s: %v", own, k.problems)
		}
	}
}
