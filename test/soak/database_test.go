//go:build soak

package soak

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/test/harness/netns"
	"github.com/sluicemq/sluice/test/harness/postgres"
	"github.com/sluicemq/sluice/test/soak/ledger"
	"github.com/sluicemq/sluice/upstream/streams"
)

const postgresPort = 5432

// A database is the destination of the core's route. It must get each reading that the core stores exactly once.
type database struct {
	host *netns.Host // stands for the server in the soak's network

	running sync.Mutex // held while the server is down, and for each query
	server  *postgres.Server

	mu     sync.Mutex
	atCore map[ledger.ID]int // the copies that the core's consumer has read
}

func (s *soak) startDatabase() {
	d := &database{host: s.network.AddHost(), server: postgres.Start(s.t), atCore: map[ledger.ID]int{}}
	s.database = d
	listener, err := d.host.Listen(d.host.Addr(postgresPort))
	s.must(err)
	s.t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go d.pass(conn)
		}
	}()
}

// pass connects a client to the server, until either closes its connection.
func (d *database) pass(client net.Conn) {
	defer func() { _ = client.Close() }()
	server, err := net.Dial("tcp", d.server.Address)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	}()
	_, _ = io.Copy(client, server)
}

func (d *database) noteAtCore(id ledger.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.atCore[id]++
}

func (d *database) readAtCore() map[ledger.ID]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.atCore)
}

// query waits until the server runs.
func (d *database) query(statement string) ([]string, error) {
	d.running.Lock()
	defer d.running.Unlock()
	return d.server.TrySQL(statement)
}

// rows counts the rows of each message of a topic that begins with an id.
func (d *database) rows(topic string) (map[ledger.ID]int, error) {
	firstWords, err := d.query(`SELECT split_part(coalesce(body::text, convert_from(raw_body, 'UTF8')), ' ', 1)
		FROM readings WHERE topic = '` + topic + `' AND substr(coalesce(raw_body, '1'), 1, 1) <> '\x00'`)
	counts := map[ledger.ID]int{}
	for _, word := range firstWords {
		id, parseErr := strconv.Atoi(strings.TrimSpace(word))
		err = errors.Join(err, parseErr)
		counts[ledger.ID(id)]++
	}
	return counts, err
}

// gapsInDatabase checks that the other rows are gap records for deleted commands or dropped uploads, and that each edge with a gap has one.
// An edge that lists none may have one too, from a disk that it has lost.
func (s *soak) gapsInDatabase(time.Time) error {
	rows, err := s.database.query(`SELECT DISTINCT origin, topic, body->>'topic', body->>'cause' FROM readings
		WHERE topic NOT IN ('` + readings + `', '` + bulk + `', '` + probes + `')`)
	if err != nil {
		return err
	}
	for _, at := range s.edges {
		record := strings.Join([]string{at.name, streams.GapTopic, commands, deletedCause}, "|")
		if i := slices.Index(rows, record); i >= 0 {
			rows = slices.Delete(rows, i, i+1)
		} else if len(at.gapsSeen) > 0 {
			return fmt.Errorf("the database lacks the gap record of %s among %q", at.name, rows)
		}
	}
	if s.directory.count((*file).hasLetter) > 0 { // the core records that the operator has dropped one
		record := strings.Join([]string{"", streams.GapTopic, files, droppedCause}, "|")
		rows = slices.DeleteFunc(rows, func(row string) bool { return strings.HasSuffix(row, record) })
	}
	if len(rows) > 0 {
		return fmt.Errorf("the database has rows that no fault justifies: %q", rows)
	}
	return nil
}

// inDatabase checks that the database has all that the core's consumer has read so far, and nothing more than the core.
func (s *soak) inDatabase(time.Time) error {
	before := s.database.readAtCore()
	return s.poll(timeout, func() error {
		rows, err := s.database.rows(readings)
		if err := errors.Join(err, s.core.consumer.catchUp()); err != nil {
			return err
		}
		after := s.database.readAtCore()
		for id, n := range rows {
			if n > after[id] {
				return fmt.Errorf("the database has %d rows of message %d, which the core has stored %d times", n, id, after[id])
			}
		}
		for id, n := range before {
			if rows[id] < n {
				return fmt.Errorf("the database lacks message %d", id)
			}
		}
		return nil
	})
}

func crashDatabase(st step) { st.withoutDatabase(func() { st.sleep(st.hold) }) }

// withoutDatabase crashes the server, and starts it again after f.
func (s *soak) withoutDatabase(f func()) {
	d := s.database
	d.running.Lock()
	defer d.running.Unlock()
	d.server.Crash()
	f()
	d.server.Start()
}
