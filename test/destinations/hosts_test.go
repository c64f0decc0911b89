//go:build interop

package destinations

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// A host is a process with a file of its own, which a test can edit.
type host struct {
	*harness.Child
	t                 testing.TB
	data, file, admin string
}

func newHost(t testing.TB) host {
	return host{t: t, data: filepath.Join(t.TempDir(), "data"), file: filepath.Join(t.TempDir(), "sluice.yaml"), admin: harness.FreeAddrTB(t)}
}

func (h *host) start() {
	h.t.Helper()
	h.Child = harness.LaunchTB(h.t, "sluice", h.file)
	h.Ready(func(context.Context) error { return responds("http://" + h.admin + "/readyz")() })
}

func (h *host) write(keys string) {
	fixture.WriteFile(h.t, h.file, fmt.Sprintf("{data: %q, admin: {listen: %q}, %s}", h.data, h.admin, keys))
}

// command runs a command of the binary on the host, and returns its output.
func (h *host) command(words ...string) string {
	h.t.Helper()
	out, err := exec.Command(harness.Binary(), append(words, "-c", h.file)...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%q: %v\n%s", words, err, out)
	}
	return string(out)
}

// backUp copies the data of the stopped host. restore restarts the running host with that copy.
func (h *host) backUp() (restore func()) {
	h.t.Helper()
	backup := filepath.Join(h.t.TempDir(), "backup")
	fixture.Must(h.t, exec.Command("cp", "-a", h.data, backup).Run())
	return func() {
		h.Stop()
		fixture.Must(h.t, os.RemoveAll(h.data), os.Rename(backup, h.data))
		h.start()
	}
}

func (h *host) awaitDrained() { h.t.Helper(); h.command("status", "--until-drained") }

// A core is a name server and a broker with routes.
type core struct {
	host
	namesrv, broker string
}

// startCore starts a core. keys are those of its section broker.
func startCore(t testing.TB, keys string) *core {
	t.Helper()
	c := &core{host: newHost(t), namesrv: harness.FreeAddrTB(t), broker: harness.FreeAddrTB(t)}
	c.configure(keys)
	c.start()
	return c
}

func (c *core) configure(keys string) {
	c.write(fmt.Sprintf(`roles: [namesrv, broker], namesrv: {listen: %q}, broker: {listen: %q, namesrv: [%[1]q], vip_channel: false, %[3]s}`, c.namesrv, c.broker, keys))
}

// reload replaces the keys of startCore.
func (c *core) reload(keys string) {
	c.t.Helper()
	c.configure(keys)
	c.command("reload", "--window", "0")
}

// forwarding returns the part of the core's status that is about its routes, with all of its problems.
func (c *core) forwarding() status {
	c.t.Helper()
	var report struct {
		Health []problem
		Broker struct{ Forwarding status }
	}
	text, err := readResponse(web.Get("http://" + c.admin + "/v1/status"))
	fixture.Must(c.t, err, json.Unmarshal(text, &report))
	report.Broker.Forwarding.Health = report.Health
	return report.Broker.Forwarding
}

// A shop is a sidecar that forwards to a core.
type shop struct {
	host
	input string
}

func (c *core) startShop(id string) *shop {
	c.t.Helper()
	s := &shop{host: newHost(c.t), input: harness.FreeAddrTB(c.t)}
	s.write(fmt.Sprintf(`roles: [sidecar], sidecar: {edge_id: %s, inputs: {http: {listen: %q}, rocketmq: {listen: ""}},
  upstreams: {core: {namesrv: [%q], backoff: {min: 50ms, max: 200ms}}}}`, id, s.input, c.namesrv))
	s.start()
	return s
}

// send gives the core a range of readings. key is their ordering key, or empty.
func (s *shop) send(topic, key string, from, to int, format func(n int) string) {
	s.t.Helper()
	for n := from; n < to; {
		var lines strings.Builder
		for end := min(n+5000, to); n < end; n++ {
			fmt.Fprintln(&lines, format(n))
		}
		url := "http://" + s.input + "/v1/topics/" + topic + "/messages?split=lines&ordering_key=" + key
		_, err := readResponse(web.Post(url, "text/plain", strings.NewReader(lines.String())))
		fixture.Must(s.t, err)
	}
	s.awaitDrained()
}
