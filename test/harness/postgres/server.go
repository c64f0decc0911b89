// Package postgres runs Debian's PostgreSQL and PgBouncer for a test, on loopback.
package postgres

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// A Server keeps its address and its data across restarts. The superuser postgres needs no password, and all other
// users log in with SCRAM.
type Server struct {
	Address string
	// CA is the file with the authority of the server's certificate, which is for 127.0.0.1.
	CA string

	t        testing.TB
	dir      string // has the certificate, the data and the backups
	settings []string
	child    *harness.Child
}

// Start creates and starts a server that lives as long as t. Each setting is NAME=VALUE.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	return StartAt(t, harness.FreeAddrTB(t), settings...)
}

// StartAt is Start at a given address of loopback.
func StartAt(t testing.TB, address string, settings ...string) *Server {
	t.Helper()
	cert, key := fixture.Certificate(t)
	s := newServer(t, address, cert, key, settings)
	s.run(s.program("initdb"), "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync", "--wal-segsize=1")
	s.Start()
	return s
}

// newServer returns a server that has no data yet.
func newServer(t testing.TB, address, cert, key string, settings []string) *Server {
	t.Helper()
	dir, err := os.MkdirTemp("", "sluice-postgres-") // another user cannot enter t.TempDir
	fixture.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := &Server{Address: address, CA: filepath.Join(dir, "cert.pem"), t: t, dir: dir, settings: settings}
	s.own(dir)
	for _, path := range []string{cert, key} {
		content, err := os.ReadFile(path)
		fixture.Must(t, err)
		s.write(filepath.Base(path), string(content))
	}
	s.write("hba.conf", "host all,replication postgres 127.0.0.0/8 trust\nhost all all 127.0.0.0/8 scram-sha-256\nlocal all postgres trust\n")
	return s
}

// StartStandby starts a streaming replica, which has the same certificate. It is read-only until pg_promote() is called.
func (s *Server) StartStandby() *Server {
	s.t.Helper()
	standby := newServer(s.t, harness.FreeAddrTB(s.t), s.CA, s.Path("key.pem"), s.settings)
	standby.run(s.program("pg_basebackup"), "-d", s.URL(), "-D", "data", "--write-recovery-conf", "--checkpoint=fast", "--no-sync", "--no-manifest")
	standby.Start()
	return standby
}

// program returns the path of a program of the newest installed version.
func (s *Server) program(name string) string {
	paths, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name)
	if len(paths) == 0 {
		s.t.Fatalf("%s is missing; .ci/install installs PostgreSQL", name)
	}
	return paths[len(paths)-1]
}

// owner returns the user of the server's processes, or nil for the test's. PostgreSQL does not run as root.
func (s *Server) owner() *syscall.Credential {
	if os.Getuid() != 0 {
		return nil
	}
	account, err := user.Lookup("postgres")
	fixture.Must(s.t, err)
	uid, _ := strconv.ParseUint(account.Uid, 10, 32)
	gid, _ := strconv.ParseUint(account.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *Server) own(path string) {
	if owner := s.owner(); owner != nil {
		fixture.Must(s.t, os.Chown(path, int(owner.Uid), int(owner.Gid)))
	}
}

func (s *Server) write(name, content string) {
	path := filepath.Join(s.dir, name)
	fixture.Must(s.t, os.WriteFile(path, []byte(content), 0o600))
	s.own(path)
}

func (s *Server) command(program string, arguments ...string) *exec.Cmd {
	cmd := exec.Command(program, arguments...)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Credential: s.owner()}
	return cmd
}

func (s *Server) run(program string, arguments ...string) {
	s.t.Helper()
	if out, err := s.command(program, arguments...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// Start starts the stopped server, and waits until it accepts logins.
func (s *Server) Start() {
	s.t.Helper()
	host, port, _ := strings.Cut(s.Address, ":")
	arguments := []string{"-D", "data", "-h", host, "-p", port, "-k", s.dir}
	own := []string{"ssl=on", "ssl_cert_file=" + s.CA, "ssl_key_file=" + s.dir + "/key.pem", "hba_file=" + s.dir + "/hba.conf"}
	for _, setting := range append(own, s.settings...) {
		arguments = append(arguments, "-c", setting)
	}
	child := harness.SpawnTB(s.t, "postgres", s.command(s.program("postgres"), arguments...))
	s.child = child
	s.t.Cleanup(func() { end(child, syscall.SIGQUIT) }) // SIGKILL would leave its shared memory
	child.Ready(func(ctx context.Context) error {
		conn, err := pgconn.Connect(ctx, s.URL())
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	})
}

func end(child *harness.Child, signal syscall.Signal) {
	select {
	case <-child.Ended():
	default:
		_ = syscall.Kill(child.PID(), signal)
		<-child.Ended()
	}
}

// Stop ends all sessions, and stops the server with a checkpoint.
func (s *Server) Stop() { end(s.child, syscall.SIGINT) }

// Crash ends all of the server's processes at once, so that its next start recovers from the log.
func (s *Server) Crash() { end(s.child, syscall.SIGQUIT) }

// URL returns that of the superuser and the database postgres.
func (s *Server) URL() string {
	return "postgres://postgres@" + s.Address + "/postgres?sslmode=disable"
}

// Connect returns a session of the superuser. The caller closes it.
func (s *Server) Connect() *pgconn.PgConn {
	s.t.Helper()
	conn, err := pgconn.Connect(s.t.Context(), s.URL())
	fixture.Must(s.t, err)
	return conn
}

// SQL runs statements as the superuser, and returns the rows of the last, with | between their values.
func (s *Server) SQL(statements string) []string {
	s.t.Helper()
	rows, err := s.TrySQL(statements)
	if err != nil {
		s.t.Fatalf("%s: %v", statements, err)
	}
	return rows
}

// TrySQL is SQL for statements that may fail, such as a query of a table that does not exist yet.
func (s *Server) TrySQL(statements string) (rows []string, err error) {
	s.t.Helper()
	conn := s.Connect()
	defer func() { _ = conn.Close(s.t.Context()) }()
	results, err := conn.Exec(s.t.Context(), statements).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, row := range results[len(results)-1].Rows {
		var line strings.Builder
		for _, value := range row {
			fmt.Fprintf(&line, "|%s", value)
		}
		rows = append(rows, line.String()[1:])
	}
	return rows, nil
}

// Path returns that of a file in the server's directory, which also has its unix socket.
func (s *Server) Path(name string) string { return filepath.Join(s.dir, name) }

// Client runs a program such as pg_dump as the superuser. Relative paths are in the server's directory.
func (s *Server) Client(program string, arguments ...string) {
	s.t.Helper()
	host, port, _ := strings.Cut(s.Address, ":")
	s.run(s.program(program), append([]string{"-h", host, "-p", port, "-U", "postgres"}, arguments...)...)
}

// BackUp takes a base backup. restore crashes the server and starts it from that, once. As a standby it is then
// read-only until pg_promote() is called, like a replica that has fallen behind.
func (s *Server) BackUp() (restore func(standby bool)) {
	s.t.Helper()
	backup, err := os.MkdirTemp(s.dir, "backup-")
	fixture.Must(s.t, err)
	s.own(backup)
	s.run(s.program("pg_basebackup"), "-d", s.URL(), "-D", backup, "--checkpoint=fast", "--no-sync", "--no-manifest")
	return func(standby bool) {
		s.t.Helper()
		s.Crash()
		data := filepath.Join(s.dir, "data")
		fixture.Must(s.t, os.RemoveAll(data), os.Rename(backup, data))
		if standby {
			s.write("data/standby.signal", "")
		}
		s.Start()
	}
}
