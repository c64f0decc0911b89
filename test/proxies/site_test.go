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
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// coreName is in the certificate, and only the proxy can resolve it.
const coreName = "core.sluice.test"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

func accepts(address string) func(context.Context) error {
	return func(ctx context.Context) error {
		conn, err := sockets.Dial(ctx, address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

func program(t *testing.T, name string) string {
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	t.Fatalf("%s is not installed; see .ci/install", name)
	return ""
}

func writeFile(t *testing.T, format string, args ...any) string {
	path := filepath.Join(t.TempDir(), "file")
	fixture.WriteFile(t, path, fmt.Sprintf(format, args...))
	return path
}

// startTinyproxy starts a proxy with the login shop:secret.
func startTinyproxy(t *testing.T, address string) *harness.Child {
	config := writeFile(t, "Listen 127.0.0.1\nPort %s\nTimeout 900\nBasicAuth shop secret\n", portOf(address))
	child := harness.Spawn(t, "tinyproxy", exec.Command("unshare", "--mount", "sh", "-c", `mount --bind "$1" /etc/hosts && exec "$2" -d -c "$3"`,
		"sh", writeFile(t, "127.0.0.1 %s\n", coreName), program(t, "tinyproxy"), config))
	child.Ready(accepts(address))
	return child
}

// documentedLocation returns the guide's configuration of nginx, for another path and server.
func documentedLocation(t *testing.T, path, server string) string {
	guide, err := os.ReadFile("../../docs/reference/security.md")
	must(t, err)
	block := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindSubmatch(guide)
	if block == nil {
		t.Fatal("the guide has no configuration for nginx")
	}
	return strings.NewReplacer("/sluice", path, "127.0.0.1:9443", server).Replace(string(block[1]))
}

// startNginx starts a reverse proxy that ends TLS, and returns its URL for edges.
func startNginx(t *testing.T, cert, key string, locations ...string) (url string) {
	address, dir := harness.FreeAddr(t), t.TempDir()
	config := writeFile(t, `
daemon off; master_process off; pid %[1]s/pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
  server { listen %[2]s ssl; ssl_certificate %[3]s; ssl_certificate_key %[4]s; root %[1]s; %[5]s }
}`, dir, address, cert, key, strings.Join(locations, "\n"))
	harness.Spawn(t, "nginx", exec.Command(program(t, "nginx"), "-e", "stderr", "-c", config)).Ready(accepts(address))
	return "wss://" + net.JoinHostPort(coreName, portOf(address))
}

// startEdge starts a sidecar that uses a proxy. keys are those of its section, without its inputs.
func startEdge(t *testing.T, proxy, keys string) *harness.Edge {
	e := &harness.Edge{RocketMQ: harness.FreeAddr(t), HTTP: harness.FreeAddr(t)}
	cmd := exec.Command(harness.Binary(), "run", "-c", harness.WriteConfig(t, "edge", `
roles: [sidecar]
data: %s
sidecar:
  inputs: {rocketmq: {listen: %q, vip_channel: false}, http: {listen: %q}}
%s`, t.TempDir(), e.RocketMQ, e.HTTP, keys))
	cmd.Env = append(os.Environ(), "HTTPS_PROXY=http://shop:secret@"+proxy, "https_proxy=", "NO_PROXY=", "no_proxy=")
	e.Child = harness.Spawn(t, "edge", cmd)
	e.Child.Ready(accepts(e.HTTP))
	return e
}
