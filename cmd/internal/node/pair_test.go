package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// Replicated nodes run in real time: a mirrored sync waits for a slave under locks, which would hang a
// synctest bubble. longWait bounds waits for events that happen within milliseconds on an idle machine.
const longWait = 90 * time.Second

// eventually polls check until it returns nil.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(longWait); ; time.Sleep(5 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// A member is one node of a pair, with the configuration file that its reloads read.
type member struct {
	*nodetest.Node
	t       *testing.T
	options node.Options
	store   string // the role whose store is replicated

	role, master string
	minInSync    int
	more         string // further keys of the role's section, each followed by a comma
}

func newMember(t *testing.T, network sockets.Network, store string, id int, settings ...string) *member {
	m := &member{t: t, store: store, role: "master", minInSync: 2}
	m.options = nodetest.Options(network, t.TempDir(), append([]string{
		"roles=" + store, fmt.Sprintf("%s.replication.id=%d", store, id), store + ".replication.max_lag=60s", "reload.watch=false",
		store + ".replication.listen=127.0.0.1:0", "broker.listen=127.0.0.1:0",
		"sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0",
		upstreamKey + "backoff={min: 10ms, max: 100ms}",
	}, settings...)...)
	m.options.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
	return m
}

func (m *member) set(settings ...string) {
	m.options.Loader.Set = append(m.options.Loader.Set, settings...)
}

func (m *member) writeFile() {
	fixture.WriteFile(m.t, m.options.Loader.File,
		fmt.Sprintf("%s: {%s replication: {role: %s, master: %q, min_in_sync: %d}}", m.store, m.more, m.role, m.master, m.minInSync))
}

func (m *member) start() {
	m.t.Helper()
	m.writeFile()
	m.Node = nodetest.StartWith(m.t, m.options)
}

func (m *member) reload() error {
	m.writeFile()
	_, err := m.Reload(m.t.Context())
	return err
}

func (m *member) await(state replica.State) {
	m.t.Helper()
	eventually(m.t, func() error {
		if s := m.Replica().Status(); s.State != state || state == replica.Following && !s.InSync {
			return fmt.Errorf("want a replica that is %s, have %+v", state, s)
		}
		return nil
	})
}

// control makes a call of the control API.
func (m *member) control(method, path string) (status int, body string) {
	w := httptest.NewRecorder()
	m.ControlHandler().ServeHTTP(w, httptest.NewRequestWithContext(m.t.Context(), method, path, strings.NewReader("{}")))
	return w.Code, w.Body.String()
}

func (m *member) controlJSON(method, path string, response any) {
	m.t.Helper()
	status, body := m.control(method, path)
	if status != http.StatusOK {
		m.t.Fatalf("%s: %d %s", path, status, body)
	}
	must(m.t, json.Unmarshal([]byte(body), response))
}

func (m *member) expectControl(method, path string, status int, texts ...string) {
	m.t.Helper()
	got, body := m.control(method, path)
	expectResponse(m.t, path, got, body, status, texts)
}

// request makes a request to the HTTP input.
func (m *member) request(method, path, body string) (status int, text string, err error) {
	conn, err := sockets.OrSystem(m.options.Network).Dial(m.t.Context(), m.Addr(node.SidecarHTTP))
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = conn.Close() }()
	if _, err := fmt.Fprintf(conn, "%s %s HTTP/1.0\r\nX-Sluice-Ordering-Key: key\r\nContent-Length: %d\r\n\r\n%s", method, path, len(body), body); err != nil {
		return 0, "", err
	}
	response, err := io.ReadAll(conn)
	if err == nil {
		_, err = fmt.Sscanf(string(response), "HTTP/1.0 %d", &status)
	}
	return status, string(response), err
}

func (m *member) expectHTTP(method, path, body string, status int, texts ...string) {
	m.t.Helper()
	got, text, err := m.request(method, path, body)
	must(m.t, err)
	expectResponse(m.t, path, got, text, status, texts)
}

func (m *member) post(topic string, bodies ...string) {
	m.t.Helper()
	for _, body := range bodies {
		m.expectHTTP("POST", "/v1/topics/"+topic+"/messages", body, http.StatusOK)
	}
}

func expectResponse(t *testing.T, path string, status int, body string, want int, texts []string) {
	t.Helper()
	if status != want || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
		t.Fatalf("%s: want status %d and %q, got %d:\n%s", path, want, texts, status, body)
	}
}

// A pair is a master and its in-sync slave, with min_in_sync 2.
type pair struct{ master, slave *member }

func newPair(t *testing.T, network sockets.Network, store string, settings ...string) *pair {
	p := &pair{newMember(t, network, store, 1, settings...), newMember(t, network, store, 2, settings...)}
	p.slave.role = "slave"
	if network != nil { // an in-memory port is still free after a restart
		p.master.set(store + ".replication.listen=127.0.0.1:7001")
		p.slave.set(store + ".replication.listen=127.0.0.1:7002")
		p.master.master = "127.0.0.1:7002"
	}
	return p
}

func (p *pair) start() *pair {
	p.master.t.Helper()
	p.master.start()
	p.slave.master = p.master.Addr(node.Replication)
	p.slave.start()
	p.settle()
	return p
}

func (p *pair) settle() {
	p.master.t.Helper()
	p.master.await(replica.Serving)
	p.slave.await(replica.Following)
}

// switchRoles makes the slave the master in one of the ways that an operator has.
func (p *pair) switchRoles(way func(t *testing.T, master, slave *member)) {
	p.master.t.Helper()
	way(p.master.t, p.master, p.slave)
	p.master, p.slave = p.slave, p.master
	p.settle()
}

// handOver promotes the slave. On a slow machine the master may decline, because its slave has not caught up in time.
func handOver(t *testing.T, _, slave *member) {
	eventually(t, func() error {
		if status, body := slave.control("POST", replica.PromoteRoute); status != http.StatusOK {
			return fmt.Errorf("promote: %d %s", status, body)
		}
		return nil
	})
}

var switches = map[string]func(t *testing.T, master, slave *member){
	"hand-over": handOver,
	"promotion while the master is down": func(t *testing.T, master, slave *member) {
		master.Stop()
		handOver(t, master, slave)
		master.start()
	},
	"reload of the master first": func(t *testing.T, master, slave *member) {
		master.role, slave.role = "slave", "master"
		must(t, master.reload())
		eventually(t, slave.reload)
	},
	"reload of the slave first": func(t *testing.T, master, slave *member) {
		master.role, slave.role = "slave", "master"
		eventually(t, slave.reload)
		must(t, master.reload())
	},
}

func connect(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	o.CallTimeout, o.Logger = longWait, slog.New(slog.DiscardHandler)
	if o.NameServers == nil {
		o.NameServers = []string{namesrvAddr}
	}
	c, err := client.Connect(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() }) // its servers may have stopped
	return c
}

// bodiesOf returns the messages of a topic, queue by queue.
func bodiesOf(ctx context.Context, c *client.Client, topic string) (bodies []string, err error) {
	c.ForgetRoutes()
	route, err := c.QueryRoute(ctx, topic)
	if err != nil {
		return nil, err
	}
	for _, q := range route.QueueDatas {
		for id := range q.ReadQueueNums {
			queue := protocol.MessageQueue{Topic: topic, BrokerName: q.BrokerName, QueueID: id}
			result, err := c.Pull(ctx, client.PullRequest{Group: "test", Queue: queue, Max: 1024})
			if err != nil {
				return nil, err
			}
			for _, m := range result.Messages {
				bodies = append(bodies, string(m.Body))
			}
		}
	}
	return bodies, nil
}

// awaitBodies waits until a topic has exactly the wanted messages.
func awaitBodies(t *testing.T, c *client.Client, topic string, want ...string) {
	t.Helper()
	eventually(t, func() error {
		got, err := bodiesOf(t.Context(), c, topic)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("topic %s has %q, want %q", topic, got, want)
		}
		return err
	})
}

func awaitDrained(t *testing.T, n *nodetest.Node) {
	t.Helper()
	eventually(t, func() error {
		if r := n.Sidecar().Status(); !r.Drained() {
			return fmt.Errorf("not drained: %s", r.Line())
		}
		return nil
	})
}
