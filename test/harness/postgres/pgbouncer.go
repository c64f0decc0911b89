package postgres

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/sluicemq/sluice/test/harness"
)

// pgBouncerSettings reset a session after each transaction, so that a client that relies on its state fails.
const pgBouncerSettings = `[databases]
* = host=%s port=%s
[pgbouncer]
listen_addr = %s
listen_port = %s
unix_socket_dir =
auth_type = scram-sha-256
auth_file = users.txt
client_tls_sslmode = require
client_tls_cert_file = cert.pem
client_tls_key_file = key.pem
server_tls_sslmode = require
pool_mode = transaction
default_pool_size = 2
server_round_robin = 1
server_reset_query_always = 1
server_login_retry = 0.1
`

// StartPgBouncer starts a pooler in transaction mode for one user, and returns its address. It requires SCRAM and TLS, with
// the server's certificate.
func (s *Server) StartPgBouncer(user, password string) (address string) {
	s.t.Helper()
	address = harness.FreeAddrTB(s.t)
	serverHost, serverPort, _ := strings.Cut(s.Address, ":")
	host, port, _ := strings.Cut(address, ":")
	s.write("users.txt", fmt.Sprintf("%q %q\n", user, password))
	s.write("pgbouncer.ini", fmt.Sprintf(pgBouncerSettings, serverHost, serverPort, host, port))
	harness.SpawnTB(s.t, "pgbouncer", s.command("pgbouncer", "pgbouncer.ini")).Ready(func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address
}
