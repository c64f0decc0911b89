package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// TestUsersComeWithAReload: a running process begins to ask who it is, and takes a new secret
// key from the file that it was told of.
func TestUsersComeWithAReload(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	r := startAll(t, dir)
	key := filepath.Join(dir, "admin.key")
	write := func(file, text string) { fixture.WriteFile(t, file, text) }
	asked := func(want int, text string, keys ...string) {
		t.Helper()
		got := call(t, nil, append([]string{"topic", "create", "orders", "-n", r.namesrv}, keys...)...)
		if got.code != want || !strings.Contains(got.out+got.err, text) {
			t.Errorf("with %q: exit %d, %s%s", keys, got.code, got.out, got.err)
		}
	}
	asked(exitOK, "8 queues")
	config, err := os.ReadFile(r.file)
	if err != nil {
		t.Fatal(err)
	}
	write(key, "first\n")
	write(r.file, string(config)+"access: {authentication: true, authorization: true, admin: {user: admin, password_file: "+key+"}}\n")
	r.logs.Wait(t, "configuration reloaded")
	asked(exitFailure, "the server needs a login")
	asked(exitOK, "8 queues", "--access-key", "admin", "--secret-key-file", key)

	old := filepath.Join(dir, "old.key")
	write(old, "first")
	write(key, "second\n")
	r.logs.Wait(t, "secrets reloaded")
	asked(exitFailure, "the signature does not fit", "--access-key", "admin", "--secret-key-file", old)
	asked(exitOK, "8 queues", "--access-key", "admin", "--secret-key-file", key)
	if log := r.logs.String(); strings.Contains(log, "first") || strings.Contains(log, "second") {
		t.Errorf("the log tells a secret:\n%s", log)
	}
	if code := r.stop(); code != exitOK || !strings.Contains(r.logs.String(), "broker unregistered") {
		t.Errorf("exit %d; the broker, which signs by now as admin, did not take leave:\n%s", code, r.logs)
	}
}
