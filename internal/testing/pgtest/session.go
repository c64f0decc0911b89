package pgtest

import (
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

// A session is one connection. The server's lock guards its transaction.
type session struct {
	server *Server
	conn   net.Conn
	pid    uint32

	mark        [2]string // the keys of its advisory lock
	terminated  bool
	executing   bool // it does not wait for its client
	lockTimeout time.Duration
	cursors     map[cursorKey]cursor // that the transaction has locked
	rows        []Row
	ended       chan struct{} // closed at the end of the transaction; nil outside of one
}

// terminate aborts the transaction and closes the connection.
func (c *session) terminate() {
	c.terminated = true
	c.endTransaction()
	_ = c.conn.Close()
	delete(c.server.sessions, c)
}

func (c *session) endTransaction() {
	for key := range c.cursors {
		delete(c.server.locks, key)
	}
	if c.ended != nil {
		close(c.ended)
	}
	c.cursors, c.rows, c.ended = nil, nil, nil
}

// serve responds to the extended query protocol, with the unnamed statement and portal.
func (c *session) serve() {
	defer c.server.locked(c.terminate)
	client := pgproto3.NewBackend(c.conn, c.conn)
	first, err := client.ReceiveStartupMessage()
	if _, wantsTLS := first.(*pgproto3.SSLRequest); wantsTLS {
		_, _ = c.conn.Write([]byte("N")) // a failure shows at the next read
		_, err = client.ReceiveStartupMessage()
	}
	if err != nil {
		return
	}
	client.Send(&pgproto3.AuthenticationOk{})
	client.Send(&pgproto3.BackendKeyData{ProcessID: c.pid, SecretKey: make([]byte, 4)})
	client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
	for client.Flush() == nil && c.serveRequest(client) {
	}
}

// serveRequest reads up to a Sync message, and reports whether it has arrived.
func (c *session) serveRequest(client *pgproto3.Backend) bool {
	var sql string
	var parameters []string
	for status := byte('I'); ; {
		received, err := client.Receive()
		if err != nil {
			return false
		}
		switch m := received.(type) {
		case *pgproto3.Parse:
			sql = m.Query
		case *pgproto3.Bind:
			parameters = nil
			for _, value := range m.Parameters {
				parameters = append(parameters, string(value))
			}
		case *pgproto3.Execute:
			if status != 'E' && !c.respond(client, sql, parameters) {
				status = 'E'
			}
		case *pgproto3.Sync:
			client.Send(&pgproto3.ReadyForQuery{TxStatus: status})
			return true
		}
	}
}

// respond executes a statement, and reports whether it has succeeded.
func (c *session) respond(client *pgproto3.Backend, sql string, parameters []string) bool {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	c.executing = true
	rows, failure := c.execute(sql, parameters)
	c.executing = false
	if failure != nil {
		c.endTransaction()
		failure.Severity = "ERROR"
		client.Send(failure)
		return false
	}
	client.Send(&pgproto3.ParseComplete{})
	client.Send(&pgproto3.BindComplete{})
	if len(rows) > 0 {
		client.Send(&pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, len(rows[0]))})
	}
	for _, row := range rows {
		client.Send(&pgproto3.DataRow{Values: row})
	}
	client.Send(&pgproto3.CommandComplete{})
	return true
}

// lock waits for the row of a cursor, without the server's lock, and returns its value.
func (c *session) lock(key cursorKey) (value cursor, locked bool) {
	s := c.server
	for deadline := time.Now().Add(c.lockTimeout); s.locks[key] != nil && time.Now().Before(deadline); {
		ended := s.locks[key].ended
		s.mu.Unlock()
		select {
		case <-ended:
		case <-time.After(time.Until(deadline)):
		}
		s.mu.Lock()
	}
	if s.locks[key] != nil || c.terminated {
		return value, false
	}
	s.locks[key], c.cursors[key] = c, s.cursors[key]
	return s.cursors[key], true
}
