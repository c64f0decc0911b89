package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// wantSameID requires a configuration and a data directory to have one id, and returns it.
func wantSameID(t *testing.T, file, data string) string {
	t.Helper()
	c, err := configs.Loader{File: file, Outside: true}.Load()
	fixture.Must(t, err)
	if id, err := node.ReadDataID(data); id == "" || id != c.DataID {
		t.Fatalf("%s has the id %q (%v), want %q", data, id, err, c.DataID)
	}
	return c.DataID
}

func TestInitBindsTheCoreToItsDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	initialize := func(flags ...string) {
		call(t, nil, append([]string{"init", "--address", "127.0.0.1:9443"}, flags...)...).want(t, exitOK)
	}
	initialize()
	first := wantSameID(t, "sluice.yaml", "sluice-data")
	initialize("-c", "again/core.yaml", "--data", "sluice-data")
	wantSameID(t, "again/core.yaml", "sluice-data")
	wantSameID(t, "sluice.yaml", "sluice-data")
	initialize("-c", "other/core.yaml", "--members", "a=127.0.0.1:7000,b=127.0.0.1:7010,c=127.0.0.1:7020")
	if wantSameID(t, "other/core.yaml", "other/sluice-data") == first {
		t.Errorf("two cores have the id %s", first)
	}

	// Without -c, these commands use ./sluice.yaml.
	failsWithoutChange(t, ".", exitFailure, "sluice init --claim", "run", "--data", "new")
	failsWithoutChange(t, ".", exitFailure, "another core", "run", "--set", "data=other/sluice-data")
	failsWithoutChange(t, ".", exitFailure, "another core", "init", "--claim", "--data", "other/sluice-data")
	call(t, nil, "config", "check", "--set", "data=new").want(t, exitOK, "sluice init --claim")
	call(t, nil, "init", "--claim", "--data", "new").want(t, exitOK, "now starts on")
	wantSameID(t, "sluice.yaml", "new")

	fixture.WriteFile(t, "sluice.yaml", "data: elsewhere")
	failsWithoutChange(t, ".", exitUsage, "has no data_id", "init", "--claim")
	failsWithoutChange(t, ".", exitFailure, "elsewhere or ./sluice-data", "status")
}

func TestInitCreatesTheDirectoryForTheOwnerOfItsParent(t *testing.T) {
	parent, uid := t.TempDir(), os.Geteuid()
	if uid == 0 {
		uid = 4711
		fixture.Must(t, os.Chown(parent, uid, uid))
	}
	data := filepath.Join(parent, "sluice", "core")
	call(t, nil, "init", "--address", "127.0.0.1:9443", "-c", filepath.Join(t.TempDir(), "core.yaml"), "--data", data).want(t, exitOK)
	for _, path := range []string{filepath.Dir(data), data, filepath.Join(data, node.DataIDFile)} {
		info, err := os.Stat(path)
		fixture.Must(t, err)
		if got, _ := ownerOf(info); got != uid {
			t.Errorf("%s belongs to user %d, want %d", path, got, uid)
		}
	}
}
