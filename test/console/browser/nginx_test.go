package browser

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

const nginxConfig = `
daemon off; master_process off; pid %[1]s/pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
  server {
    listen %[2]s ssl; ssl_certificate %[3]s; ssl_certificate_key %[4]s;
    location /sluice/console/ { proxy_pass %[5]s; proxy_set_header X-Forwarded-For $remote_addr; }
  }
}`

// behindNginx starts a reverse proxy that ends TLS and serves a console below another path. It returns the console's URL there.
func behindNginx(t *testing.T, console string) string {
	t.Helper()
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		nginx = "/usr/sbin/nginx" // only root has this directory in its PATH
	}
	cert, key := fixture.Certificate(t)
	address, dir := harness.FreeAddr(t), t.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	fixture.WriteFile(t, config, fmt.Sprintf(nginxConfig, dir, address, cert, key, console))
	harness.Spawn(t, "nginx", exec.Command(nginx, "-e", "stderr", "-c", config)).Ready(func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return "https://" + address + "/sluice/console/"
}
