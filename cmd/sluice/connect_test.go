package main

import (
	"testing"

	"github.com/sluicemq/sluice/internal/node"
	"github.com/sluicemq/sluice/internal/node/nodetest"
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
