package main

import (
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestNameServersFromFlagAndEnvironment(t *testing.T) {
	t.Parallel()
	up := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0").Addr(node.Namesrv)
	down := harness.FreeAddr(t)
	for _, tt := range []struct {
		variable, flag string
		code           int
	}{
		{"", down + ";" + up, exitOK},
		{"", down + ", " + up + ";", exitOK},
		{down + "; " + up, "", exitOK},
		{up, down, exitFailure},
		{up, ";", exitUsage},
		{up, "wss://" + up, exitUsage},
		{"no-port", "", exitUsage},
	} {
		args := []string{"topic", "list", "--timeout", "1m"}
		if tt.flag != "" {
			args = append(args, "-n", tt.flag)
		}
		if got := call(t, []string{"NAMESRV_ADDR=" + tt.variable}, args...); got.code != tt.code {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}

func TestAccessKeyNeedsItsSecret(t *testing.T) {
	for _, flag := range []string{"--access-key", "--secret-key-file"} {
		call(t, nil, "cluster", "list", "-n", harness.FreeAddr(t), flag, "x").want(t, exitUsage, "together")
	}
}

func TestSecretKeyFileSavedOnWindows(t *testing.T) {
	t.Parallel()
	addr := nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=[]",
		"access.authentication=true", "access.admin={user: admin, password: sesame}").Addr(node.Broker)
	file := filepath.Join(t.TempDir(), "admin.key")
	for secret, want := range map[string]int{"sesame\n": exitOK, "wrong\n": exitFailure} {
		for encoding, text := range fixture.WindowsEncodings(secret) {
			fixture.WriteFile(t, file, text)
			got := call(t, nil, "topic", "create", "orders", "-n", addr, "--broker", addr, "--access-key", "admin", "--secret-key-file", file)
			if got.code != want {
				t.Errorf("%q in %s: %+v", secret, encoding, got)
			}
		}
	}
}

func TestConsumeEndsWhenAccessIsDenied(t *testing.T) {
	t.Parallel()
	addr := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0",
		"access.authentication=true", "access.admin={user: admin, password: sesame}").Addr(node.Namesrv)
	call(t, nil, "consume", "t", "-g", "g", "-n", addr).want(t, exitFailure, "NO_PERMISSION")
}
