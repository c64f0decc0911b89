//go:build system

package proxies

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

func TestAPasswordReachesAnotherHostInPlainTextOnlyWithAFlag(t *testing.T) {
	t.Parallel()
	network := netns.New(t, netns.LargeMTU, 1)
	server, laptop := network.AddHost(), network.AddHost()
	secret := filepath.Join(t.TempDir(), "secret")
	fixture.WriteFile(t, secret, "a password")
	address := server.Addr(9876)
	config := harness.WriteConfig(t, "namesrv", "roles: [namesrv]\ndata: %q\nnamesrv: {listen: %q}\naccess: {authentication: true, admin: {user: admin, password_file: %q}}",
		t.TempDir(), address, secret)
	server.Launch(func() *harness.Child { return harness.Launch(t, "namesrv", config) }).Ready(func(ctx context.Context) error {
		conn, err := laptop.Dial(ctx, address)
		if err != nil {
			return err
		}
		return conn.Close()
	})

	for _, step := range []struct {
		host          *netns.Host
		command, want string
	}{
		{laptop, "create shop --password-file " + secret, "give --plain-text-password"},
		{laptop, "create shop --plain-text-password --password-file " + secret, "created"},
		{laptop, "update shop --password-file " + secret, "give --plain-text-password"},
		{laptop, "update shop --plain-text-password --password-file " + secret, "updated"},
		{laptop, "update shop --super", "updated"},
		{server, "create till --password-file " + secret, "created"},
	} {
		args := strings.Fields("user " + step.command + " --timeout 1m --server " + address + " --access-key admin --secret-key-file " + secret)
		var printed []byte
		_ = step.host.Do(func() (err error) { // what it prints shows the outcome
			printed, err = exec.CommandContext(t.Context(), harness.Binary(), args...).CombinedOutput()
			return err
		})
		if !strings.Contains(string(printed), step.want) {
			t.Errorf("sluice user %s on %s printed %q, want %q", step.command, step.host.IP(), printed, step.want)
		}
	}
}
