// Package pgtest simulates PostgreSQL for tests in virtual time. It speaks the real protocol and has transactions and
// row locks, but it parses no SQL: it recognizes the statements that the driver sends for a table. The tests with the
// tag interop run those on a real server.
package pgtest

import (
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/sockets"
)

// A Row is a stored message.
type Row struct {
	Topic  string
	Body   []byte // from either column
	Stored time.Time

	columns string // all values, for comparisons
	group   string // time, origin, topic and id
}

// A Hook returns the SQLSTATE with which a statement fails, or "". rows are those that it would insert.
type Hook func(sql string, rows []Row) (code string)

// A Server has one database.
type Server struct {
	t       testing.TB
	network sockets.Network
	serving sync.WaitGroup

	mu       sync.Mutex
	address  string
	listener net.Listener // nil while it is stopped
	sessions map[*session]bool
	locks    map[cursorKey]*session
	hook     Hook
	starts   int64
	lastPID  uint32
	database
}

// A database is what a backup has.
type database struct {
	cursors  map[cursorKey]cursor // nil without their table
	hasTable bool
	rows     []Row
}

type (
	cursorKey struct{ edge, source string }
	cursor    struct{ ticket, next, fingerprint int64 }
)

func (d database) clone() database {
	return database{maps.Clone(d.cursors), d.hasTable, slices.Clone(d.rows)}
}

// Start starts a server, which stops with the test.
func Start(t testing.TB, network sockets.Network) *Server {
	s := &Server{t: t, network: network, address: "127.0.0.1:0", sessions: map[*session]bool{}, locks: map[cursorKey]*session{}}
	s.Restart()
	t.Cleanup(s.Stop)
	return s
}

func (s *Server) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// URL returns the database's, with a user.
func (s *Server) URL() (url string) {
	s.locked(func() { url = "postgres://sluice@" + s.address + "/plant" })
	return url
}

// Restart starts the stopped server.
func (s *Server) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	listener, err := s.network.Listen(s.address)
	if err != nil {
		s.t.Fatal(err)
	}
	s.listener, s.address, s.starts = listener, listener.Addr().String(), s.starts+1
	s.serving.Go(func() { s.accept(listener) })
}

// Stop aborts all transactions, and closes the listener and all connections.
func (s *Server) Stop() {
	s.locked(func() {
		if s.listener != nil {
			_ = s.listener.Close()
		}
		s.listener = nil
		for c := range s.sessions {
			c.terminate()
		}
	})
	s.serving.Wait()
}

// SetHook replaces the hook, which runs while no other statement does.
func (s *Server) SetHook(h Hook) { s.locked(func() { s.hook = h }) }

// Rows returns the committed rows, oldest first.
func (s *Server) Rows() (rows []Row) {
	s.locked(func() { rows = slices.Clone(s.rows) })
	return rows
}

// Delete removes the rows that match, and leaves the cursors alone.
func (s *Server) Delete(match func(Row) bool) {
	s.locked(func() { s.rows = slices.DeleteFunc(slices.Clone(s.rows), match) })
}

// Connections returns the number of open ones.
func (s *Server) Connections() (n int) {
	s.locked(func() { n = len(s.sessions) })
	return n
}

// BackUp returns a function that restarts the server with its present content.
func (s *Server) BackUp() (restore func()) {
	load := s.Dump()
	return func() {
		s.Stop()
		load(s)
		s.Restart()
	}
}

// Dump returns a function that gives the present content to a server, which keeps its connections.
func (s *Server) Dump() (load func(into *Server)) {
	var saved database
	s.locked(func() { saved = s.clone() })
	return func(into *Server) { into.locked(func() { into.database = saved.clone() }) }
}

func (s *Server) accept(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		c := &session{server: s, conn: conn}
		s.locked(func() {
			s.lastPID++
			c.pid = s.lastPID
			if s.sessions[c] = true; s.listener != listener {
				c.terminate()
			}
			s.serving.Go(c.serve)
		})
	}
}
