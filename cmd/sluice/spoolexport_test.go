package main

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A rescueSite has the store of a dead host, whose core has left these messages undelivered: a dead letter,
// "blocked", "backlog" and "delayed". The message "delivered" has arrived.
type rescueSite struct {
	t       *testing.T
	network *memnet.Network
	store   string
	file    string
}

const (
	blockKeys    = "sidecar.streams=[{name: orders, topics: [orders], poison: block-key}]"
	withoutTimer = "sidecar.upstreams={core: {kind: nats, stream: S, url: 'nats://127.0.0.1:4222'}}"
)

var tooLarge = strings.Repeat("x", 5000)

func withDeadHost(t *testing.T, test func(*rescueSite)) {
	fixture.Bubble(t, func(t *testing.T) {
		data := t.TempDir()
		s := &rescueSite{t, memnet.New(), filepath.Join(data, "sidecar"), filepath.Join(t.TempDir(), "rescued")}
		all := nodetest.Start(t, s.network, data, blockKeys, "sidecar.default_queues=1", "broker.default_queues=1", "broker.max_message=4KiB")
		for _, body := range []string{"delivered", tooLarge, "blocked"} {
			s.post(all, "orders", body)
		}
		time.Sleep(10 * time.Second)
		all.Stop()
		edge := nodetest.Start(t, s.network, data, "roles=sidecar", "sidecar.default_queues=1", withoutTimer)
		s.post(edge, "jobs?delay=1h", "delayed")
		s.post(edge, "orders", "backlog")
		time.Sleep(10 * time.Second)
		edge.Stop()
		test(s)
	})
}

func (s *rescueSite) post(n *nodetest.Node, topicAndQuery, body string) {
	s.t.Helper()
	topic, query, _ := strings.Cut(topicAndQuery, "?")
	req, err := http.NewRequest(http.MethodPost, "http://"+n.Addr(node.SidecarHTTP)+"/v1/topics/"+topic+"/messages?"+query, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	if body != "backlog" {
		req.Header.Set("X-Sluice-Ordering-Key", "till")
	}
	resp, err := (&http.Transport{DialContext: s.network.DialContext, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("post to %s: %v, %v", topic, resp, err)
	}
}

// export replaces the file, and checks the exit code and parts of the output.
func (s *rescueSite) export(flags string, code int, texts ...string) {
	s.t.Helper()
	_ = os.Remove(s.file)
	r := call(s.t, nil, append([]string{"spool", "export", s.store, s.file}, strings.Fields(flags)...)...)
	for _, text := range texts {
		if r.code != code || !strings.Contains(r.out+r.err, text) {
			s.t.Fatalf("%s: want exit code %d and %q, have %+v", flags, code, text, r)
		}
	}
}

// add appends a message to the stopped store, and gives its queue a cursor unless that is "".
func (s *rescueSite) add(m message.Message, cursor string) {
	s.t.Helper()
	o, err := keepAll(s.store, s.t.Output())
	if err != nil {
		s.t.Fatal(err)
	}
	store, err := spool.Open(o)
	if err != nil {
		s.t.Fatal(err)
	}
	var b spool.Batch
	q := store.Queue(m.Topic, m.QueueID)
	if cursor != "" {
		_, err = store.Cursor(cursor, q, 0)
	}
	_, addErr := b.Add(q, &m)
	if err := errors.Join(err, addErr, store.Append(&b), stopStore(s.t.Context(), store)); err != nil {
		s.t.Fatal(err)
	}
}

// damage changes the last occurrence of a text in the files of a pattern.
func (s *rescueSite) damage(pattern, text string) {
	s.t.Helper()
	files, _ := filepath.Glob(filepath.Join(s.store, pattern))
	for _, file := range files {
		data, _ := os.ReadFile(file)
		if i := bytes.LastIndex(data, []byte(text)); i >= 0 {
			if data[i] ^= 1; os.WriteFile(file, data, 0o600) == nil {
				return
			}
		}
	}
	s.t.Fatalf("cannot damage %q in %s", text, pattern)
}

func TestRescueDeliversAllKindsInOrderAndOnTime(t *testing.T) {
	fixture.Slow(t)
	withDeadHost(t, func(s *rescueSite) {
		s.export("--from-cursor core", exitOK, ": 4 messages", "1 dead-letter for core", "1 blocked for core", "1 delayed")
		spare := s.t.TempDir()
		nodetest.Start(s.t, s.network, spare, "roles=sidecar").Stop()
		call(s.t, nil, "spool", "import", s.file, filepath.Join(spare, "sidecar")).want(s.t, exitOK, "4 messages")
		arrived := func(after time.Duration, topic string) string {
			all := nodetest.Start(s.t, s.network, spare, "broker.default_queues=1")
			time.Sleep(after)
			all.Stop()
			return call(s.t, nil, "spool", "dump", filepath.Join(spare, "broker"), "--topic", topic).out
		}
		rest := arrived(10*time.Second, "orders")
		for _, body := range []string{tooLarge, "blocked", "backlog"} {
			var found bool
			if _, rest, found = strings.Cut(rest, `"`+body+`"`); !found {
				s.t.Fatalf("%.10s is missing or out of order", body)
			}
		}
		if early := arrived(time.Second, "jobs"); early != "" {
			s.t.Errorf("arrived early: %s", early)
		}
		time.Sleep(time.Hour)
		if due := arrived(10*time.Second, "jobs"); strings.Count(due, `"delayed"`) != 1 {
			s.t.Errorf("arrived when due: %s", due)
		}
	})
}

func TestRescueCountsWhatItLeavesBehind(t *testing.T) {
	fixture.Slow(t)
	withDeadHost(t, func(s *rescueSite) {
		s.add(message.Message{Topic: "orders", QueueID: 9}, "") // its cursor was not saved before a crash
		s.export("--from-cursor core", exitOK, ": 5 messages")
		s.add(message.Message{Topic: "readings"}, "old")
		s.export("--from-cursor core", exitFailure, ": 5 messages", "1 backlog for old (add old to --from-cursor)")
		s.export("--from-cursor old", exitFailure, "1 dead-letter for core", "1 blocked for core", "2 backlog for core")
		s.export("--from-cursor core,old", exitOK, ": 6 messages")

		s.add(message.Message{Topic: "misspelt"}, "")
		half := message.Message{Topic: message.TopicTransactionHalf}
		half.SetProperty(message.PropertyRealTopic, "orders")
		s.add(half, "")
		s.add(half, "")
		s.add(message.Message{Topic: message.TopicTransactionOp, Body: []byte("0,")}, "")
		s.export("--from-cursor core,old", exitFailure, "1 unrouted", "1 transaction")
		s.export("--from-cursor old --topic readings --json", exitOK, `"messages": 1,`)
	})
}

func TestRescueResumesAtEveryMessage(t *testing.T) {
	fixture.Slow(t)
	withDeadHost(t, func(s *rescueSite) {
		s.export("--from-cursor core", exitOK, ": 4 messages")
		whole, err := os.ReadFile(s.file)
		for _, body := range []string{tooLarge, "blocked", "backlog", "delayed", string(whole[len(whole)-4:])} {
			if err := errors.Join(err, os.WriteFile(s.file+".part", whole[:bytes.LastIndex(whole, []byte(body))], 0o600)); err != nil {
				s.t.Fatal(err)
			}
			s.export("--from-cursor core --resume", exitOK, ": 4 messages")
			if again, _ := os.ReadFile(s.file); !bytes.Equal(again, whole) {
				s.t.Errorf("resumed in %.10q, the file differs", body)
			}
		}
	})
}

func TestRescueFailsAfterDamage(t *testing.T) {
	fixture.Slow(t)
	withDeadHost(t, func(s *rescueSite) {
		repair := func() { call(s.t, nil, "spool", "repair", s.store, "--apply", "--yes").want(s.t, exitOK, "recovered") }
		s.add(message.Message{Topic: "orders"}, "") // the damage is not at the log's end
		s.damage("commitlog/0*", "backlog")
		s.export("", exitFailure, "ranges of the log: 1")
		s.export("--from-cursor core", exitFailure, ": 4 messages", "ranges of the log: 1")
		repair()
		s.export("--from-cursor core", exitFailure, "a recovery has removed: 1")
		s.damage("dead-letters/*.waiting", "blocked")
		s.export("--from-cursor core", exitFailure, ": 3 messages", "files of dead letters: 1")
	})
}

func TestRescueOfOnlyDelayedMessages(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		data := t.TempDir()
		s := &rescueSite{t, memnet.New(), filepath.Join(data, "sidecar"), filepath.Join(t.TempDir(), "rescued")}
		edge := nodetest.Start(t, s.network, data, "roles=sidecar", withoutTimer)
		s.post(edge, "jobs?delay=1h", "delayed")
		edge.Stop()
		s.export("--from-cursor core", exitOK, ": 1 messages")
	})
}
