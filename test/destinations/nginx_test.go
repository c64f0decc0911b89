//go:build interop

package destinations

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// nginxConfig keeps the defaults of all limits, buffers and timeouts.
const nginxConfig = `
daemon off; master_process off; pid %[1]s/pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
  server { listen %[2]s; location / { proxy_pass http://%[3]s; } }
}`

// startNginx starts a reverse proxy for a server, and returns its address.
func startNginx(t *testing.T, server string) string {
	t.Helper()
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		nginx = "/usr/sbin/nginx" // only root has this directory in its PATH
	}
	address, dir := harness.FreeAddr(t), t.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	fixture.WriteFile(t, config, fmt.Sprintf(nginxConfig, dir, address, server))
	startServer(t, listens(address), nginx, "-e", "stderr", "-c", config)
	return address
}
