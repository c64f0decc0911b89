package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

const sidecarVIP = "127.0.0.1:9798"

// sendAt sends one message to an address, as a client does that has a route already.
func sendAt(t *testing.T, network sockets.Network, address string) error {
	c := remoting.NewClient(remoting.ClientOptions{Network: network})
	ctx, cancel := context.WithTimeout(t.Context(), longWait)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = c.Run(ctx)
	}()
	defer func() { cancel(); <-done }()
	header := &protocol.SendMessageRequest{ProducerGroup: []byte("g"), Topic: []byte("demo"), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 1}
	response, err := c.Call(ctx, address, protocol.NewRequest(protocol.SendMessage, header, []byte("old")))
	if err != nil {
		return err
	}
	return response.Err()
}

func TestSidecarVIPPort(t *testing.T) {
	fixture.Slow(t)
	run := func(name string, test func(*testing.T, *memnet.Network)) {
		t.Run(name, func(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { test(t, memnet.New()) }) })
	}
	run("forwards what it receives", func(t *testing.T, network *memnet.Network) {
		nodetest.Start(t, network, t.TempDir())
		must(t, sendAt(t, network, sidecarVIP))
		expectForwarded(t, network, namesrvAddr, "old")
	})
	run("has the users of the input", func(t *testing.T, network *memnet.Network) {
		nodetest.Start(t, network, t.TempDir(), "sidecar.inputs.rocketmq.users=[{user: a, password: secret}]")
		if err := sendAt(t, network, sidecarVIP); err == nil || protocol.AsError(err).Code != protocol.NoPermission {
			t.Errorf("an unsigned send: %v", err)
		}
	})
	run("does not stop a start when it is taken", func(t *testing.T, network *memnet.Network) {
		_, err := network.Listen(sidecarVIP)
		must(t, err)
		n := nodetest.Start(t, network, t.TempDir())
		must(t, sendAt(t, network, n.Addr(node.SidecarRocketMQ)))
		n.Log.Wait(t, "cannot open the VIP port")
	})
	for _, setting := range []string{
		"sidecar.inputs.rocketmq.vip_channel=false",
		upstreamKey + "namesrv=localhost:9798",
		"sidecar.upstreams={core: {kind: nats, stream: S, url: 'nats://127.0.0.1:4222, nats://127.0.0.1:9798'}}",
	} {
		run("stays free with "+setting, func(t *testing.T, network *memnet.Network) {
			nodetest.Start(t, network, t.TempDir(), "roles=sidecar", setting)
			_, err := network.Listen(sidecarVIP)
			must(t, err)
		})
	}
	for _, key := range []string{"sidecar.inputs.http.listen", "sidecar.inputs.mqtt.listen", "sidecar.inputs.syslog.tcp", "namesrv.listen", "broker.listen"} {
		run("is left to "+key, func(t *testing.T, network *memnet.Network) {
			nodetest.Start(t, network, t.TempDir(), key+"="+sidecarVIP).Log.Wait(t, "another use for the VIP port")
		})
	}
}

func TestVIPPortFollowsTheMaster(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		p := newPair(t, network, "sidecar")
		p.master.set("sidecar.inputs.rocketmq.listen=127.0.0.1:9800")
		p.slave.set("sidecar.inputs.rocketmq.listen=127.0.0.1:9810")
		p.start()
		master, slave := sidecarVIP, "127.0.0.1:9808"
		for range 3 {
			eventually(t, func() error { return sendAt(t, network, master) })
			if err := sendAt(t, network, slave); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("a send to the slave: %v", err)
			}
			p.switchRoles(handOver)
			master, slave = slave, master
			synctest.Wait()
			if err := sendAt(t, network, slave); err == nil || errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("a send of the SDK to the former master, which relays only Apache's clients: %v", err)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestReplicaLeavesThePortBelowToOthers(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	m := newMember(t, network, "sidecar", 1, "sidecar.inputs.rocketmq.listen=127.0.0.1:9800", "sidecar.replication.listen="+sidecarVIP)
	m.start()
	m.Log.Wait(t, "another use for the VIP port")

	selected := newMember(t, network, "sidecar", 2)
	selected.minInSync = 1
	selected.start()
	eventually(t, func() error { return sendAt(t, network, selected.Addr(node.SidecarRocketMQ)) })
	if log := selected.Log.String(); strings.Contains(log, "VIP") {
		t.Errorf("port 0 has a VIP port:\n%s", log)
	}
}

func TestInheritedVIPSocket(t *testing.T) {
	fixture.Slow(t)
	for _, role := range []string{"none", "master", "slave"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			port := harness.FreePort(t)
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port - 2})
			must(t, err)
			file, err := l.File()
			must(t, errors.Join(err, l.Close()))
			inherited, err := sockets.NewSet([]*os.File{file})
			must(t, err)
			t.Cleanup(func() { _ = inherited.Close() }) // a replica has closed it

			m := offlineSidecar(t, 1, role, fmt.Sprint("sidecar.inputs.rocketmq.listen=127.0.0.1:", port))
			if role == "slave" {
				m.master = harness.FreeAddr(t)
			}
			m.writeFile()
			n, err := node.OpenWithSockets(m.options, inherited, 0)
			must(t, err)
			ctx, stop := context.WithCancel(context.Background())
			done := make(chan error, 1)
			go func() { done <- n.Run(ctx) }()
			t.Cleanup(func() { stop(); must(t, <-done) })

			if role != "slave" {
				eventually(t, func() error { return sendAt(t, nil, l.Addr().String()) })
				return
			}
			conn, err := sockets.Dial(t.Context(), l.Addr().String())
			must(t, err)
			defer func() { _ = conn.Close() }()
			must(t, conn.SetDeadline(time.Now().Add(longWait)))
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Errorf("the slave did not close the connection: %v", err)
			}
		})
	}
}
