package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// exchangeMQTT connects with MQTT 3.1.1, sends one packet, and reads until want has arrived.
func exchangeMQTT(t *testing.T, m *member, kind byte, packet, want string) {
	t.Helper()
	conn, err := m.options.Network.Dial(t.Context(), m.Addr(node.SidecarMQTT))
	must(t, err)
	defer func() { _ = conn.Close() }()
	must(t, conn.SetDeadline(time.Now().Add(longWait)))
	const connectPacket = "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c"
	_, err = io.WriteString(conn, connectPacket+string([]byte{kind, byte(len(packet))})+packet)
	must(t, err)
	var got []byte
	for buf := make([]byte, 256); !bytes.Contains(got, []byte(want)); {
		n, err := conn.Read(buf)
		if got = append(got, buf[:n]...); err != nil {
			t.Fatalf("MQTT: got %q, want %q: %v", got, want, err)
		}
	}
}

func TestSidecarStateSurvivesARoleChange(t *testing.T) {
	fixture.Slow(t)
	for name, way := range switches {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network, coreDir := memnet.New(), t.TempDir()
			startCore := func() *nodetest.Node {
				return nodetest.Start(t, network, coreDir, "roles=namesrv,broker", "broker.max_message=4KiB")
			}
			core := startCore()
			p := newPair(t, network, "sidecar", "sidecar.inputs.mqtt.listen=127.0.0.1:0",
				"sidecar.streams=[{name: samples, topics: [samples], max_messages: 2, when_full: drop-oldest}]").start()
			p.master.post("demo", "1", strings.Repeat("too large ", 1000), "2")
			const publishRetained, publishAck = 0x33, "\x40\x02\x00\x01"
			exchangeMQTT(t, p.master, publishRetained, "\x00\x04door\x00\x01ajar", publishAck)
			awaitDrained(t, p.master.Node)
			core.Stop()
			p.master.post("demo", "3", "4")
			p.master.post("samples", "s1", "s2", "s3")
			eventually(t, func() error {
				if r := p.master.Sidecar().Status(); r.Gaps.Records == 0 {
					return errors.New("no gap")
				}
				return nil
			})
			before, listeners := p.master.Sidecar().Status(), p.slave.Listeners()

			p.switchRoles(way)

			var after status.Report
			p.master.controlJSON("GET", "/v1/status", &after)
			if after.Edge != before.Edge || after.DeadLetters.Messages != 1 || after.Replication.Term != 2 {
				t.Errorf("edge %q (was %q), %d dead letters, term %d", after.Edge, before.Edge, after.DeadLetters.Messages, after.Replication.Term)
			}
			if i := slices.IndexFunc(after.Lanes, func(l routestatus.Lane) bool { return l.Topic == "demo" }); i < 0 || after.Lanes[i].Backlog != 2 {
				t.Errorf("want a backlog of 2 in demo, have %+v", after.Lanes)
			}
			var gaps streams.Gaps
			if p.master.controlJSON("GET", "/v1/gaps", &gaps); gaps.Lost["samples"][streams.Overflowed].Messages != 1 {
				t.Errorf("want one lost sample, have %+v", gaps)
			}
			if !slices.Equal(p.master.Listeners(), listeners) {
				t.Errorf("listeners %v, were %v", p.master.Listeners(), listeners)
			}
			const subscribe = 0x82
			exchangeMQTT(t, p.master, subscribe, "\x00\x01\x00\x04door\x00", "ajar")

			p.master.post("demo", "5")
			startCore()
			c := connect(t, client.Options{Network: network})
			awaitBodies(t, c, "demo", "1", "2", "3", "4", "5")
			awaitBodies(t, c, "samples", "s2", "s3")
			eventually(t, func() error { // reconcile finds the gap record only once the name server knows its new topic
				_, err := c.QueryRoute(t.Context(), "SLUICE_GAPS")
				return err
			})
			awaitDrained(t, p.master.Node)
			var compared upstream.Reconciliation
			p.master.controlJSON("POST", "/v1/reconcile", &compared)
			for _, q := range compared.Queues {
				if len(q.Problems)+int(q.Counts[edge.Missing]+q.Counts[edge.Doubled]) > 0 {
					t.Errorf("reconcile: %+v", q)
				}
			}
		})
	}
}

func TestStandbySidecarServesOnlyStatusAndProbes(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	p := newPair(t, network, "sidecar")
	expectStandby := func(m *member, reason string, report ...string) {
		t.Helper()
		m.expectHTTP("GET", "/healthz", "", http.StatusOK)
		m.expectHTTP("GET", "/readyz", "", http.StatusServiceUnavailable, reason)
		m.expectHTTP("GET", "/v1/status", "", http.StatusOK, report...)
		m.expectHTTP("GET", "/metrics", "", http.StatusOK, "sluice_ready 0", "sluice_progressing 1", "sluice_replica_lag_bytes")
		m.expectHTTP("POST", "/v1/topics/demo/messages", "1", http.StatusServiceUnavailable, reason, "Retry-After")
		m.expectControl("GET", "/v1/status", http.StatusOK, report...)
		m.expectControl("GET", "/readyz", http.StatusServiceUnavailable, reason)
		m.expectControl("POST", "/v1/dlq/list", http.StatusServiceUnavailable, reason)
		if _, err := network.Dial(t.Context(), m.Addr(node.SidecarRocketMQ)); err == nil || m.Sidecar() != nil {
			t.Error("the standby runs a sidecar")
		}
		var r status.Report
		if m.controlJSON("GET", "/v1/status", &r); r.Drained() {
			t.Error("the standby claims that the backlog is gone")
		}
	}

	p.master.start()
	expectStandby(p.master, "min_in_sync", `"status":"refusing"`, `"state":"waiting"`)
	p.slave.master = p.master.Addr(node.Replication)
	p.slave.start()
	p.settle()
	expectStandby(p.slave, "is a slave", `"status":"standby"`, `"role":"slave"`, `"in_sync":true`)
	p.master.expectHTTP("GET", "/readyz", "", http.StatusOK)
	p.master.expectHTTP("GET", "/metrics", "", http.StatusOK, "sluice_ready 1", `sluice_replica_slave_in_sync{slave="2"} 1`)
}

func TestSuspendedSidecarRejectsAndLosesNothing(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network, log := memnet.New(), filepath.Join(t.TempDir(), "app.log")
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
	p := newPair(t, network, "sidecar", "sidecar.streams=[{name: all, topics: ['*'], when_full: drop-oldest}]")
	p.master.set("sidecar.inputs.syslog={tcp: '127.0.0.1:0', topic: syslog}", fmt.Sprintf("sidecar.inputs.tail={poll: 1s, files: [{paths: [%q], topic: lines}]}", log))
	m := p.start().master
	m.post("demo", "1")
	p.slave.Stop()
	m.await(replica.Suspended)

	for _, topic := range []string{"demo", "unknown"} {
		m.expectHTTP("POST", "/v1/topics/"+topic+"/messages", "rejected", http.StatusServiceUnavailable, "min_in_sync", "Retry-After")
	}
	local := connect(t, client.Options{Network: network, NameServers: []string{m.Addr(node.SidecarRocketMQ)}})
	producer, err := local.NewProducer(client.ProducerOptions{Group: "shop", Timeout: longWait, Retries: -1})
	must(t, err)
	_, err = producer.Send(t.Context(), client.NewMessage("demo", []byte("rejected")))
	if e, ok := errors.AsType[*protocol.Error](err); !ok || e.Code != protocol.ServiceNotAvailable || !strings.Contains(e.Remark, "min_in_sync") {
		t.Errorf("send over RocketMQ: %v", err)
	}
	must(t, os.WriteFile(log, []byte("line\n"), 0o600))
	conn, err := network.Dial(t.Context(), m.Addr(node.SidecarSyslogTCP))
	must(t, err)
	_, err = io.WriteString(conn, "<13>entry\n")
	must(t, errors.Join(err, conn.Close()))
	eventually(t, func() error {
		if problems := strings.Join(m.Sidecar().Status().Problems, "\n"); !strings.Contains(problems, "the syslog input") {
			return fmt.Errorf("syslog does not wait: %s", problems)
		}
		return nil
	})
	m.expectHTTP("GET", "/healthz", "", http.StatusOK, `"status":"refusing"`, `"state":"suspended"`)
	m.expectHTTP("GET", "/readyz", "", http.StatusServiceUnavailable, "min_in_sync")

	p.slave.start()
	p.settle()
	m.post("demo", "2")
	c := connect(t, client.Options{Network: network})
	awaitBodies(t, c, "demo", "1", "2")
	awaitBodies(t, c, "lines", "line")
	awaitBodies(t, c, "syslog", "entry")
	if r := m.Sidecar().Status(); r.Gaps.Records != 0 {
		t.Errorf("%d gaps", r.Gaps.Records)
	}
}

// A failingLink is a network whose outgoing connections can hang and then break.
type failingLink struct {
	sockets.Network
	hanging atomic.Bool // writes wait for broken, and then fail
	broken  chan struct{}
}

func (l *failingLink) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := l.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return failingConn{conn, l}, nil
}

type failingConn struct {
	net.Conn
	link *failingLink
}

func (c failingConn) Write(p []byte) (int, error) {
	if c.link.hanging.Load() {
		<-c.link.broken
		return 0, errors.Join(net.ErrClosed, c.Close())
	}
	return c.Conn.Write(p)
}

func TestUnconfirmedMessageIsNeitherAcknowledgedNorForwarded(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
	p, link := newPair(t, network, "sidecar"), &failingLink{Network: network, broken: make(chan struct{})}
	p.slave.options.Network = link
	m := p.start().master
	m.post("demo", "1")
	awaitDrained(t, m.Node)

	breakLink := sync.OnceFunc(func() { close(link.broken) })
	defer breakLink()
	link.hanging.Store(true)
	end, responded := m.Replica().Status().End, make(chan int, 1)
	go func() {
		code, _, _ := m.request("POST", "/v1/topics/demo/messages", "2")
		responded <- code
	}()
	eventually(t, func() error {
		if m.Replica().Status().End == end {
			return errors.New("the message was not appended")
		}
		return nil
	})
	m.expectHTTP("GET", "/metrics", "", http.StatusOK, "sluice_replica_uncommitted_bytes")
	breakLink()
	if code := <-responded; code/100 != 5 {
		t.Errorf("the unconfirmed message got status %d", code)
	}
	m.Stop()
	awaitBodies(t, connect(t, client.Options{Network: network}), "demo", "1")
}

func TestReloadEndsWhileSavesWaitForASlave(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
	p := newPair(t, network, "sidecar", "sidecar.replication.max_lag=3s").start() // a new master waits this long for a slave
	m := p.master
	p.slave.Stop()
	m.await(replica.Suspended)

	const upstream = "{kind: rocketmq, namesrv: ['" + namesrvAddr + "']}"
	const lanes = "routes: [{topics: ['*'], upstream: core}, {topics: [%s], upstream: copy, rename: renamed}], " +
		"upstreams: {core: " + upstream + ", copy: " + upstream + "},"
	m.more = fmt.Sprintf(lanes, "demo")
	eventually(t, m.reload) // a suspended master rejects a reload whose check is slow
	m.Log.Wait(t, "takes full effect once")
	m.expectHTTP("GET", "/v1/status", "", http.StatusOK, `"state":"suspended"`)
	m.expectControl("GET", "/metrics", http.StatusOK, "sluice_ready 0")

	m.more = fmt.Sprintf(lanes, "other")
	if err := m.reload(); err == nil || !strings.Contains(err.Error(), "change only the replication keys") {
		t.Errorf("a second reload behind the first: %v", err)
	}

	m.more, m.minInSync = fmt.Sprintf(lanes, "demo"), 1
	must(t, m.reload())
	m.await(replica.Serving)
	m.post("demo", "1")
	awaitBodies(t, connect(t, client.Options{Network: network}), "renamed", "1")
}

func TestPromotedSidecarHasTheReloadedConfiguration(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
	p := newPair(t, network, "sidecar").start()
	p.slave.more = "routes: [{topics: ['*'], upstream: core, rename: renamed}],"
	must(t, p.slave.reload())
	p.switchRoles(handOver)
	p.master.post("demo", "1")
	awaitBodies(t, connect(t, client.Options{Network: network}), "renamed", "1")
}
