//go:build system

package proxies

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// A host has a directory, and the variables that keep its ports apart from those of the others.
type host struct {
	t   *testing.T
	dir string
	env []string
	*harness.Edge

	file, listener string // of the last start
}

func (h *host) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, harness.Binary(), args...)
	cmd.Dir, cmd.Env = h.dir, append(os.Environ(), h.env...)
	return cmd
}

func (h *host) try(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := h.command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("sluice %.40q: %w: %s%s", args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (h *host) run(args ...string) string {
	h.t.Helper()
	out, err := h.try(h.t.Context(), args...)
	must(h.t, err)
	return out
}

// await repeats a command until it succeeds with the wanted text in its output.
func (h *host) await(want string, args ...string) {
	h.t.Helper()
	poll(h.t, 500*time.Millisecond, func(ctx context.Context) error {
		out, err := h.try(ctx, args...)
		if err != nil {
			return err
		}
		return match(out, want)
	})
}

func match(text, pattern string) error {
	if !regexp.MustCompile(pattern).MatchString(text) {
		return fmt.Errorf("no match for %q in:\n%s", pattern, text)
	}
	return nil
}

func (h *host) start(file, listener string) {
	h.file, h.listener = file, listener
	h.Child = harness.Spawn(h.t, filepath.Base(h.dir), h.command(context.Background(), "run", "-c", file))
	h.Child.Ready(accepts(listener))
}

func (h *host) startAgain() { h.start(h.file, h.listener) }

func newEdgeHost(t *testing.T, proxy string) *host {
	h := &host{t: t, dir: t.TempDir(), Edge: &harness.Edge{RocketMQ: harness.FreeAddr(t), HTTP: harness.FreeAddr(t)}}
	h.env = []string{
		"HTTPS_PROXY=http://shop:secret@" + proxy, "https_proxy=", "NO_PROXY=", "no_proxy=", "SLUICE_DATA=" + filepath.Join(h.dir, "sluice-data"),
		"SLUICE_SIDECAR_INPUTS_HTTP_LISTEN=" + h.HTTP, "SLUICE_SIDECAR_INPUTS_ROCKETMQ_LISTEN=" + h.RocketMQ,
	}
	return h
}

// startEdge gives an edge that has joined the downlink that its file suggests, and starts it.
func (h *host) startEdge() {
	file := filepath.Join(h.dir, "edge.yaml")
	text, err := os.ReadFile(file)
	must(h.t, err)
	must(h.t, os.WriteFile(file, regexp.MustCompile(`# (downlinks:|  commands:)`).ReplaceAll(text, []byte("$1")), 0o600))
	h.start("edge.yaml", h.HTTP)
}

// documentedSetup returns the arguments of the guide's commands for a secure set-up, with their files in the working directory.
func documentedSetup(t *testing.T) (initialize, token, join []string) {
	guide, err := os.ReadFile("../../docs/install.md")
	must(t, err)
	text := strings.ReplaceAll(string(guide), "/etc/sluice/", "")
	found := regexp.MustCompile(`sudo sluice ((?:init|edge token) .*?\.yaml|join TOKEN)`).FindAllStringSubmatch(text, -1)
	if len(found) != 3 {
		t.Fatalf("the guide's set-up has the commands %q", found)
	}
	return strings.Fields(found[0][1]), strings.Fields(found[1][1]), append(strings.Fields(found[2][1]), "-c", "edge.yaml")
}

func replaced(t *testing.T, args []string, old, with string) []string {
	i := slices.Index(args, old)
	if i < 0 {
		t.Fatalf("%q has no %s", args, old)
	}
	return slices.Replace(slices.Clone(args), i, i+1, with)
}

// startSecuredCore starts three hosts that share the files of one 'sluice init'. env has further variables for all.
func startSecuredCore(t *testing.T, initialize []string, env ...string) (hosts []*host) {
	dir := t.TempDir()
	var gateways, public, members []string
	for _, name := range []string{"a", "b", "c"} {
		gateway := harness.FreeAddr(t)
		gateways, public = append(gateways, gateway), append(public, net.JoinHostPort(coreName, portOf(gateway)))
		namesrv := fmt.Sprint("127.0.0.1:", harness.FreePort(t)-2)
		members = append(members, name+"="+namesrv)
		hosts = append(hosts, &host{t: t, dir: dir, Edge: &harness.Edge{RocketMQ: namesrv}, env: []string{
			"SLUICE_CLUSTER_SELF=" + name, "SLUICE_DATA=" + t.TempDir(), "SLUICE_GATEWAY_LISTEN=" + gateway, "SLUICE_BROKER_STORE_SEGMENT=16MiB", "SLUICE_BROKER_STORE_INDEX=false",
		}})
	}
	hosts[0].run(append(replaced(t, initialize, "core.example.com:9443", strings.Join(public, ",")), "--members", strings.Join(members, ","))...)
	for i, h := range hosts {
		h.env = append(h.env, env...)
		h.start("core.yaml", gateways[i])
	}
	return hosts
}

func TestSecureFleetFromTheGuide(t *testing.T) {
	harness.NeedRoot(t)
	t.Parallel()
	initialize, token, join := documentedSetup(t)
	proxy := harness.FreeAddr(t)
	startTinyproxy(t, proxy)
	cores := startSecuredCore(t, initialize)
	for _, h := range cores {
		h.await(`^Status +(ok|standby)`, "status", "-c", "core.yaml")
	}
	cores[0].await("", "topic", "create", "commands", "-c", "core.yaml")
	joined := func(h *host, core *host, id string) *host {
		h.run(replaced(t, join, "TOKEN", core.run(replaced(t, token, "shop-1", id)...))...)
		h.startEdge()
		return h
	}
	edge := joined(newEdgeHost(t, proxy), cores[0], "shop-7")
	post(t, edge.Edge, "first")
	drained := []string{"status", "-c", "edge.yaml", "--until-drained"}
	edge.await("", drained...)

	// The master's host is lost. The edge goes on, also after a restart, and another can join.
	master := slices.IndexFunc(cores, func(h *host) bool { return !strings.Contains(h.run("status", "-c", "core.yaml"), "Status   standby") })
	cores[master].Child.Kill()
	core := slices.Delete(cores, master, master+1)[0]
	post(t, edge.Edge, "second")
	edge.await("", drained...)
	other := joined(newEdgeHost(t, proxy), core, "shop-8")

	// Both renew their certificates, or the former authority could not be retired.
	core.run("authority", "rotate", "-c", "core.yaml")
	core.await("retired", "authority", "retire", "-c", "core.yaml")
	other.await(`^Status +ok`, "status", "-c", "edge.yaml")

	core.run("edge", "revoke", "shop-8", "-c", "core.yaml")
	post(t, other.Edge, "never")
	awaitStatus(t, other.Edge, "edge shop-8 has been revoked")

	edge.Child.Stop()
	clone := newEdgeHost(t, proxy)
	must(t, exec.Command("cp", "-a", edge.dir+"/.", clone.dir).Run())
	edge.startEdge()
	edge.await(`^Status +ok`, "status", "-c", "edge.yaml")
	clone.startEdge()
	awaitStatus(t, clone.Edge, "another sidecar is connected")
	post(t, clone.Edge, "third")
	core.run("send", "commands", "open", "--tag", "shop-7", "-c", "core.yaml")
	clone.Child.Stop() // its downlink keeps the original's tag
	joined(clone, core, "shop-9").await("", drained...)
	awaitBodies(t, connect(t, edge.RocketMQ), "commands", "open")

	got := strings.Fields(core.run("consume", "up", "--group", "audit", "--from", "first", "--count", "3", "-c", "core.yaml"))
	if slices.Sort(got); !slices.Equal(got, []string{"first", "second", "third"}) {
		t.Errorf("the core has %q", got)
	}
	clone.await(`"stored": ?0,\s*"expired"`, "status", "-c", "edge.yaml", "--json")
}
