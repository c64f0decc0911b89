//go:build system

package guides

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

const adminPassword = "password-of-the-admin"

// allRoles returns the steps that start a node with every role, and wait until it has forwarded a message to itself.
func allRoles(t *testing.T) []step {
	namesrv, input := harness.FreeAddr(t), harness.FreeAddr(t)
	config := harness.WriteConfig(t, "node", `
roles: [namesrv, broker, sidecar, controller]
data: data
access: {admin: {user: admin, password: %s}}
namesrv: {listen: "%s"}
controller: {listen: "", peer_listen: "%s"}
broker: {listen: "%s", namesrv: ["%[2]s"], store: {segment: 8MiB, index: false}}
sidecar:
  store: {segment: 8MiB}
  inputs: {rocketmq: {listen: ""}, http: {listen: "%[5]s"}}
  upstreams: {core: {kind: rocketmq, namesrv: ["%[2]s"]}}
`, adminPassword, namesrv, harness.FreeAddr(t), harness.FreeAddr(t), input)
	return []step{
		{commands: fmt.Sprintf("sluice run -c %s --last-good data/last-good.json >\"$HOME/node.log\" 2>&1 & node=$!", config)},
		{commands: "sluice status --data data\n", output: "..."},
		{commands: fmt.Sprintf("curl -fsS -o /dev/null -d hello http://%s/v1/topics/orders/messages", input)},
		{commands: "sluice status --data data --until-drained >/dev/null\nkill $node; wait $node"},
	}
}

func TestFileModes(t *testing.T) {
	t.Parallel()
	s := startShell(t)
	s.mustRun("umask 0; mkdir files; cd files")
	s.follow(allRoles(t))
	s.mustRun("sluice spool export data/broker saved.sluice && sluice spool import saved.sluice imported --segment 8MiB")

	root := filepath.Join(s.dir, "files")
	fixture.Must(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err == nil && path != root && info.Mode().Perm()&^0o750 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		return err
	}))
	for path, want := range map[string]fs.FileMode{
		"data/broker/commitlog/00000000000000000000":  0o640,
		"data/sidecar/commitlog/00000000000000000000": 0o640,
		"saved.sluice":                   0o640,
		"data/broker/config/access.json": 0o600,
		"data/last-good.json":            0o600,
	} {
		if info, err := os.Stat(filepath.Join(root, path)); err != nil {
			t.Error(err)
		} else if info.Mode() != want {
			t.Errorf("%s has the mode %v, want %v", path, info.Mode(), want)
		}
	}
	if files := s.mustRun("find . -type f -perm /g+r -size -1024k -exec grep -l " + adminPassword + " {} \\;"); files != "" {
		t.Errorf("the group can read a password in:\n%s", files)
	}
}

// A store with the modes of the first release opens, keeps them, and causes a warning until others are locked out.
func TestPublicStoreIsReported(t *testing.T) {
	t.Parallel()
	public, err := os.MkdirTemp("/tmp", "sluice-public-") // other users may be unable to enter TMPDIR
	fixture.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(public) })
	s, steps := startShell(t), allRoles(t)
	s.mustRun("cd " + public)
	for _, c := range []struct {
		before   string
		warnings int
	}{{"chmod 755 .", 0}, {"chmod -R o+rX data", 2}, {"chmod o-rwx data/broker", 1}, {"chmod o-rwx data", 0}} {
		s.mustRun(c.before)
		s.follow(steps)
		if log := s.mustRun(`cat "$HOME/node.log"`); strings.Count(log, "chmod o-rwx") != c.warnings {
			t.Errorf("after %q: want %d warnings:\n%s", c.before, c.warnings, log)
		}
	}
}
