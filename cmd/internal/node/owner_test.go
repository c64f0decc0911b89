package node_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// withFile returns the options of a node with a new configuration file.
func withFile(t *testing.T, data, text string, settings ...string) node.Options {
	t.Helper()
	o := nodetest.Options(memnet.New(), data, settings...)
	o.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
	fixture.WriteFile(t, o.Loader.File, text)
	return o
}

func filesIn(dir string) (names []string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// wantRefusal requires two starts to fail with a text, and to create nothing in data.
func wantRefusal(t *testing.T, o node.Options, data, text string) {
	t.Helper()
	before := filesIn(data)
	for range 2 {
		if _, err := node.Open(o); err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("a start with %q returned %v, want an error with %q", o.Loader.Set, err, text)
		}
	}
	if after := filesIn(data); !slices.Equal(before, after) {
		t.Errorf("a refused start has left %q, want %q", after, before)
	}
}

func TestDataThatAFileHasRunNeedsAFile(t *testing.T) {
	fixture.Slow(t)
	for _, role := range []string{"sidecar", "broker", "namesrv"} {
		fixture.Bubble(t, func(t *testing.T) {
			data := t.TempDir()
			plain := nodetest.Options(memnet.New(), data)
			nodetest.StartWith(t, plain).Stop()
			nodetest.StartWith(t, plain).Stop()
			own := withFile(t, data, "roles: "+role)
			nodetest.StartWith(t, own).Stop()
			wantRefusal(t, plain, data, own.Loader.File)
			if role != "namesrv" {
				elsewhere := nodetest.Options(memnet.New(), t.TempDir(), role+".store.dir="+filepath.Join(data, role))
				wantRefusal(t, elsewhere, data, own.Loader.File)
			}

			// A file that nobody has named takes over only from one that is gone.
			found := withFile(t, data, "roles: "+role)
			found.FileByDefault, own.FileByDefault = true, true
			wantRefusal(t, found, data, own.Loader.File)
			nodetest.StartWith(t, own).Stop()
			must(t, os.Remove(own.Loader.File))
			nodetest.StartWith(t, found).Stop()
		})
	}
}

func TestBuiltInSettingsDoNotBeginBesideTheDataOfAFile(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	t.Chdir(dir)
	fixture.Bubble(t, func(t *testing.T) {
		own := withFile(t, "shop", "roles: sidecar")
		nodetest.StartWith(t, own).Stop()
		wantRefusal(t, node.Options{Network: memnet.New()}, dir, "-c "+own.Loader.File)
		nodetest.Start(t, memnet.New(), "sluice-data")
	})
}

func TestDataOfAnEarlierReleaseShowsItsConfiguration(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		settings []string
		sign     string // empty: it opens without them
	}{
		{nil, ""},
		{[]string{"broker.max_message=4KiB"}, ""},
		{[]string{upstreamKey + "namesrv=hq:9876"}, `upstream "core"`},
		{[]string{"roles=sidecar", "sidecar.upstreams={out: {url: 'http://hq/'}}"}, `upstream "out"`},
		{[]string{"roles=namesrv,broker", "broker.upstreams={out: {url: 'http://hq/'}}"}, `upstream "out"`},
		{[]string{"access={authentication: true, admin: {user: admin, password: secret-of-admin}}"}, "login"},
		{[]string{"roles=namesrv", "access={authentication: true, admin: {user: admin, password: secret-of-admin}}"}, "login"},
		{[]string{"roles=namesrv,broker", "broker.replication.role=master"}, "replication"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			data := t.TempDir()
			runAsEarlierRelease := func() {
				nodetest.Start(t, memnet.New(), data, tt.settings...).Stop()
				owners, _ := filepath.Glob(filepath.Join(data, "*", "owner.json*"))
				for _, file := range owners {
					must(t, os.Remove(file))
				}
			}
			runAsEarlierRelease()
			runAsEarlierRelease() // flags and variables may be all the configuration that it has ever had
			plain := nodetest.Options(memnet.New(), data)
			if tt.sign != "" {
				wantRefusal(t, plain, data, tt.sign)
				return
			}
			lastGood := filepath.Join(data, "last-good.json")
			fixture.WriteFile(t, lastGood, "{}")
			wantRefusal(t, plain, data, "systemd")
			must(t, os.Remove(lastGood))
			nodetest.StartWith(t, plain).Stop()
		})
	}
}

const coreWithID = "{roles: [namesrv, broker], data_id: ours}"

func claim(t *testing.T, o node.Options) error {
	t.Helper()
	c, err := o.Loader.Load()
	must(t, err)
	return node.ClaimData(c)
}

func TestCoreStartsOnlyOnItsOwnDirectory(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		mount := t.TempDir()
		data := filepath.Join(mount, "core")
		o := withFile(t, data, coreWithID)
		o.LastGood = filepath.Join(data, "last-good.json")
		command := "'sluice init --claim -c " + o.Loader.File + " --data " + data + "'"
		wantRefusal(t, o, mount, command)
		must(t, os.Mkdir(data, 0o750))
		wantRefusal(t, o, mount, command)

		must(t, claim(t, o))
		wantRefusal(t, nodetest.Options(memnet.New(), data), data, "sluice init")
		nodetest.StartWith(t, o).Stop()
		backup := filepath.Join(t.TempDir(), "backup")
		must(t, os.CopyFS(backup, os.DirFS(data)))
		nodetest.StartWith(t, withFile(t, backup, coreWithID)).Stop()

		other := withFile(t, data, "{roles: [namesrv, broker], data_id: theirs}")
		wantRefusal(t, other, data, "another core")
		if err := claim(t, other); err == nil {
			t.Error("another core has claimed the directory")
		}

		// The store alone may be on the disk that is missing.
		must(t, os.RemoveAll(filepath.Join(data, "broker")))
		wantRefusal(t, o, data, command)
		must(t, claim(t, o))
		nodetest.StartWith(t, o).Stop()

		must(t, os.Remove(filepath.Join(data, node.DataIDFile)))
		wantRefusal(t, o, data, "has no id")
	})
}

func TestOnlyAReplicaThatCatchesUpStartsEmpty(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const file = "{data_id: ours, cluster: {members: ['a=127.0.0.1:7000', 'b=127.0.0.1:7010'], witness: 'c=127.0.0.1:7020'}}"
		for _, name := range []string{"a", "c"} {
			data := t.TempDir()
			nodetest.StartWith(t, withFile(t, data, file, "cluster.self="+name)).Stop()
			if id, err := node.ReadDataID(data); id != "ours" {
				t.Errorf("%s has the id %q (%v), want ours", name, id, err)
			}
			wantRefusal(t, withFile(t, data, file, "cluster.self="+name, "data_id=theirs"), data, "another core")
		}
		for _, role := range []string{"master", "none"} {
			data := t.TempDir()
			wantRefusal(t, withFile(t, data, file, "cluster.self=a", "broker.replication.role="+role), data, "not this core's")
		}
	})
}

func TestBrokerRegistersWithTheNameServerOfItsProcess(t *testing.T) {
	fixture.Slow(t)
	for _, listen := range []string{"127.0.0.1:7000", "0.0.0.0:7000", "127.0.0.1:0"} {
		fixture.Bubble(t, func(t *testing.T) {
			network := memnet.New()
			n := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", "namesrv.listen="+listen)
			address := node.ContactAt(map[node.ListenerName]string{node.Namesrv: n.Addr(node.Namesrv)}).Local
			c := connect(t, client.Options{Network: network, NameServers: []string{address}})
			_, err := c.CallOK(t.Context(), n.Addr(node.Broker), javaSend("1"))
			must(t, err)
			awaitBodies(t, c, "orders", "1")
		})
	}
}
