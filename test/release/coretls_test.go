//go:build release

package release

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// A coreHost is a member of a core on a host of its own.
type coreHost struct {
	process
	host    *netns.Host
	name    string
	version *version
}

func (h *coreHost) configure(text string) { check(h.t, os.WriteFile(h.config, []byte(text), 0o600)) }

func (h *coreHost) start(v *version) {
	h.version = v
	h.host.Launch(func() *harness.Child {
		h.spawn(v, h.name, []string{"--data", h.data, "--set", "broker.store.segment=8MiB", "--set", "broker.store.index=false"})
		return h.Child
	})
}

// sluice runs a command of the host's version there.
func (h *coreHost) sluice(args ...string) (out string, err error) {
	err = h.host.Do(func() error {
		out, err = output(h.version.command(bounded(h.t), h.t, args...))
		return err
	})
	return out, err
}

// TestCoreOfThreeMovesToTLSOneHostAtATime takes the changelog's steps. Only hosts beyond loopback use TLS.
func TestCoreOfThreeMovesToTLSOneHostAtATime(t *testing.T) {
	t.Parallel()
	network := netns.New(t, netns.LargeMTU, 1)
	config := filepath.Join(t.TempDir(), "core.yaml")
	var hosts []*coreHost
	var members []string
	for _, name := range []string{"a", "b", "c"} {
		h := &coreHost{process: newProcess(t, ""), host: network.AddHost(), name: name}
		hosts = append(hosts, h)
		members = append(members, name+"="+h.host.IP())
	}
	newest.run(t, "init", "-c", config, "--members", strings.Join(members, ","), "--address", hosts[0].host.Addr(9443))
	for _, h := range hosts {
		h.configure(readFile(t, config))
		h.start(newest)
	}

	// Each host's commands must reach all servers, and each broker all name servers.
	awaitWhole := func() {
		for _, h := range hosts {
			eventually(t, func() error {
				list, err := h.sluice("cluster", "list", "--data", h.data)
				if err != nil || !strings.Contains(list, "3 in sync") || strings.Count(list, "following, in sync") != 2 {
					return fmt.Errorf("%s lists\n%s\nwant three replicas in sync: %w", h.name, list, err)
				}
				_, err = h.sluice("status", "--check", "--data", h.data)
				return err
			})
		}
	}
	restartEach := func(moreKeys string) {
		for _, h := range hosts {
			h.Stop()
			h.configure(readFile(t, config) + moreKeys)
			h.start(current)
			awaitWhole()
		}
	}
	awaitWhole()
	restartEach("")

	askInPlainText := func() error {
		_, err := hosts[0].sluice("topic", "list", "-n", hosts[1].host.Addr(9876),
			"--access-key", "admin", "--secret-key-file", filepath.Join(filepath.Dir(config), "admin.secret"))
		return err
	}
	eventually(t, askInPlainText)
	keys := submatches(readFile(t, current.source, "CHANGELOG.md"), `(?m)^(\w+\.tls\.required: true\n)`)
	restartEach(strings.Join(keys, ""))
	if err := askInPlainText(); err == nil || !strings.Contains(err.Error(), "rejects plain text") {
		t.Errorf("after the last step, plain text gives %v, want a refusal", err)
	}
}
