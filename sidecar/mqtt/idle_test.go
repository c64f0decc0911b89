package mqtt

import (
	"bufio"
	"fmt"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func TestIdleConnectionKeepsNoBufferAndAnAbsentClientNoGoroutine(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p := s.connect(4, "p", func(r *request) { r.connect.KeepAlive = 60 })
		p.subscribe("t", 0)
		before := runtime.NumGoroutine()
		for n := range 100 {
			s.connect(4, fmt.Sprint(n), lasting).vanish()
		}
		synctest.Sleep(time.Minute)
		if more, buffers := runtime.NumGoroutine()-before, s.door.fastReaders.Load(); more > 50 || buffers != 0 {
			t.Errorf("%d more goroutines and %d buffers", more, buffers)
		}
		s.connect(4, "other").publish(0, 0, "t", "a")
		p.gets("a")
	})
}

func TestMoreTasksThanWorkersTakeTurns(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		p, lateRan := newPool(), make(chan struct{})
		for range maxWorkers {
			p.submit(func() bool {
				select {
				case <-lateRan:
					return false
				case <-time.After(time.Second):
					return true
				}
			})
		}
		began := time.Now()
		p.run(func() { close(lateRan) })
		if p.stop(); time.Since(began) != time.Second {
			t.Errorf("the last task ran after %s", time.Since(began))
		}
	})
}

// On Linux these connections are idle without a goroutine.
func TestConnectionsBeyondThePollingThresholdAreServedTimedOutAndStopped(t *testing.T) {
	fixture.Slow(t)
	s := newSite(t)
	s.o.MaxConnections = 2 * pollAbove
	s.start(false)
	dial := func(data string) (net.Conn, func(kind byte) packet) {
		conn, err := net.Dial("tcp", s.door.Addr().String())
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		must(t, conn.SetDeadline(time.Now().Add(ingesttest.Patience)))
		_, err = conn.Write([]byte(data))
		must(t, err)
		return conn, expecter(t, bufio.NewReaderSize(conn, 64))
	}
	connect := func(keepAlive byte) (net.Conn, func(kind byte) packet) {
		conn, expect := dial(fmt.Sprintf("\x10\x0d\x00\x04MQTT\x05\x02\x00%c\x00\x00\x00", keepAlive))
		expect(packets.CONNACK)
		return conn, expect
	}
	for range pollAbove {
		connect(0)
	}
	conn, expect := connect(0)
	_, expectSilent := connect(1)
	_, expectStopped := connect(0)
	if code := expectSilent(packets.DISCONNECT).ReasonCode; code != 0x8D {
		t.Errorf("a silent client got %#x", code)
	}
	_, err := conn.Write([]byte("\x32\x07\x00\x01t\x00\x01\x00a"))
	must(t, err)
	expect(packets.PUBACK)
	if s.stop(); expectStopped(packets.DISCONNECT).ReasonCode != 0x8B {
		t.Error("a client was not told of the stop")
	}
}

func expecter(t *testing.T, in *bufio.Reader) func(kind byte) packet {
	return func(kind byte) packet {
		t.Helper()
		pk, err := read5(in)
		if err != nil || pk.kind != kind {
			t.Fatalf("got a packet of type %d, want %d: %v", pk.kind, kind, err)
		}
		return pk
	}
}

func TestClientThatIsStillSendingLearnsWhyItIsDisconnected(t *testing.T) {
	s := newSite(t)
	s.start(false)
	conn, err := net.Dial("tcp", s.door.Addr().String())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(ingesttest.Patience)))
	connectAndPublish := []byte("\x10\x0d\x00\x04MQTT\x05\x02\x00\x00\x00\x00\x00\x30\x80\x80\x80\x04")
	_, err = conn.Write(append(connectAndPublish, make([]byte, 8<<20)...))
	must(t, err)
	expect := expecter(t, bufio.NewReader(conn))
	if expect(packets.CONNACK); expect(packets.DISCONNECT).ReasonCode != 0x95 {
		t.Error("the reason is not the size")
	}
}
