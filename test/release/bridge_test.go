//go:build release

package release

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.mqtt.golang/packets"
)

// TestMQTTReceiptsUpgrade continues the session of a released sidecar's downlink. The server repeats a message of
// QoS 2 and a retained one, which only the saved state tells from new messages.
func TestMQTTReceiptsUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		server, e := startBridge(t)
		e.start(released)
		session := server.awaitSession()
		retained, unreleased := newPublish(1, 1, "orders/mode", "retained"), newPublish(2, 2, "orders/pump", "unreleased")
		retained.Retain = true
		session.exchange(retained, packets.Puback)
		session.exchange(newPublish(3, 2, "orders/pump", "completed"), packets.Pubrec)
		session.exchange(newPubrel(3), packets.Pubcomp)
		session.exchange(unreleased, packets.Pubrec)
		how.stop(e.Child)
		for _, table := range []string{`"filters"`, `"receipts"`, `"topics"`} {
			e.awaitSaved(e.mqttStateFile(), table)
		}

		server.hasSession.Store(true)
		e.start(current)
		session = server.awaitSession()
		unreleased.Dup, retained.MessageID = true, 4
		session.exchange(unreleased, packets.Pubrec)
		session.exchange(newPubrel(2), packets.Pubcomp)
		session.exchange(retained, packets.Puback)
		// An equal message under a released packet id is a new one.
		session.exchange(newPublish(3, 2, "orders/pump", "completed"), packets.Pubrec)
		session.exchange(newPublish(5, 1, "orders/pump", "after"), packets.Puback)
		connect(t, e.rocketmq, admin).expect("orders", "retained", "completed", "unreleased", "completed", "after")
		e.awaitStatus("no gap and no problem", func(s edgeStatus) bool { return s.Gaps.Records == 0 && len(s.Health) == 0 })
	})
}

// TestReleasedFiltersRevealALostSession has the server forget a downlink's session during the upgrade.
func TestReleasedFiltersRevealALostSession(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		server, e := startBridge(t)
		e.start(released)
		server.awaitSession().exchange(newPublish(1, 1, "orders/pump", "before"), packets.Puback)
		e.awaitSaved(e.mqttStateFile(), "orders/#")
		how.stop(e.Child)

		e.start(current)
		server.awaitSession().exchange(newPublish(1, 1, "orders/pump", "after"), packets.Puback)
		connect(t, e.rocketmq, admin).expect("orders", "before", "after")
		e.awaitStatus("a gap record", func(s edgeStatus) bool { return s.Gaps.Records == 1 })
	})
}

// TestReleasedRetainedValuesAreResent has the server lose its state during the upgrade. The released table does not say
// which values are the site's own.
func TestReleasedRetainedValuesAreResent(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		server, e := startBridge(t)
		e.start(released)
		foreign := newPublish(1, 1, "orders/mode", "the server's")
		foreign.Retain = true
		server.awaitSession().exchange(foreign, packets.Puback)
		sensor := connectMQTT(t, e.mqtt, "sensor", cleanSession)
		sensor.wait(sensor.Subscribe("orders/#", 1, nil))
		sensor.expect("the server's")
		sensor.wait(sensor.Publish("state/pump", 1, true, "on"))
		server.expectRetained("state/pump")
		e.awaitStatus("no backlog", func(s edgeStatus) bool { return s.Backlog == 0 })
		how.stop(e.Child)

		e.start(current)
		server.expectRetained("state/pump") // the other value would come first
	})
}

// startBridge starts an MQTT server, and returns it with an edge that fetches from it into the topic orders.
func startBridge(t *testing.T) (*mqttServer, *edge) {
	server := startMQTTServer(t)
	return server, newEdge(t, fmt.Sprintf(`
  upstreams: {hub: {url: "mqtt://%s", mqtt_version: 3.1.1, timeout: 1m, backoff: {min: 50ms, max: 1s}}}
  downlinks: {orders: {upstream: hub, from: "orders/#", to: orders}}
`, server.address))
}

// mqttStateFile returns the path of the only MQTT upstream's state file in the data directory.
func (e *edge) mqttStateFile() string {
	e.t.Helper()
	return filepath.Join("sidecar", "lanes", filepath.Base(e.expectFiles("lanes/mqtt-*.json")[0]))
}

// An mqttServer speaks MQTT 3.1.1. It accepts every login, subscription and message, and the test sends all else.
type mqttServer struct {
	t          *testing.T
	address    string
	hasSession atomic.Bool // the flag of its next CONNACK
	subscribed chan *mqttSession
	retained   chan string // topics
}

// An mqttSession is a connection to an mqttServer.
type mqttSession struct {
	t         *testing.T
	conn      net.Conn
	responses chan packets.ControlPacket
}

func startMQTTServer(t *testing.T) *mqttServer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	s := &mqttServer{t: t, address: listener.Addr().String(), subscribed: make(chan *mqttSession, 16), retained: make(chan string, 16)}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			running.Go(func() { s.serve(&mqttSession{t, conn, make(chan packets.ControlPacket, 16)}) })
		}
	})
	t.Cleanup(func() {
		check(t, listener.Close())
		running.Wait()
	})
	return s
}

// serve returns when the connection ends.
func (s *mqttServer) serve(session *mqttSession) {
	defer func() { _ = session.conn.Close() }()
	for {
		packet, err := packets.ReadPacket(session.conn)
		if err != nil {
			return
		}
		switch p := packet.(type) {
		case *packets.ConnectPacket:
			err = (&packets.ConnackPacket{FixedHeader: mqttHeader(packets.Connack), SessionPresent: s.hasSession.Load()}).Write(session.conn)
		case *packets.SubscribePacket:
			err = (&packets.SubackPacket{FixedHeader: mqttHeader(packets.Suback), MessageID: p.MessageID, ReturnCodes: p.Qoss}).Write(session.conn)
			s.subscribed <- session
		case *packets.PublishPacket:
			if p.Retain {
				s.retained <- p.TopicName
			}
			err = (&packets.PubackPacket{FixedHeader: mqttHeader(packets.Puback), MessageID: p.MessageID}).Write(session.conn)
		case *packets.PingreqPacket:
			err = packets.NewControlPacket(packets.Pingresp).Write(session.conn)
		case *packets.DisconnectPacket:
			return
		default:
			session.responses <- p
		}
		if err != nil {
			return
		}
	}
}

// awaitSession returns the next connection that subscribes.
func (s *mqttServer) awaitSession() *mqttSession {
	s.t.Helper()
	select {
	case session := <-s.subscribed:
		return session
	case <-bounded(s.t).Done():
		s.t.Fatal("timed out waiting for an MQTT subscription")
		return nil
	}
}

// expectRetained waits for the next retained message, which must have a topic.
func (s *mqttServer) expectRetained(topic string) {
	s.t.Helper()
	select {
	case got := <-s.retained:
		if got != topic {
			s.t.Fatalf("got a retained message to %s, want %s", got, topic)
		}
	case <-bounded(s.t).Done():
		s.t.Fatalf("timed out waiting for a retained message to %s", topic)
	}
}

// exchange sends a packet, and waits for its response, which must have a type.
func (s *mqttSession) exchange(packet packets.ControlPacket, responseType byte) {
	s.t.Helper()
	check(s.t, packet.Write(s.conn))
	select {
	case got := <-s.responses:
		if reflect.TypeOf(got) != reflect.TypeOf(packets.NewControlPacket(responseType)) || got.Details().MessageID != packet.Details().MessageID {
			s.t.Fatalf("the response to %s is %s, want %s", packet, got, packets.PacketNames[responseType])
		}
	case <-bounded(s.t).Done():
		s.t.Fatalf("timed out waiting for the response to %s", packet)
	}
}

func mqttHeader(packetType byte) packets.FixedHeader {
	return packets.FixedHeader{MessageType: packetType}
}

func newPublish(id uint16, qos byte, topic, payload string) *packets.PublishPacket {
	header := packets.FixedHeader{MessageType: packets.Publish, Qos: qos}
	return &packets.PublishPacket{FixedHeader: header, MessageID: id, TopicName: topic, Payload: []byte(payload)}
}

func newPubrel(id uint16) *packets.PubrelPacket {
	return &packets.PubrelPacket{FixedHeader: packets.FixedHeader{MessageType: packets.Pubrel, Qos: 1}, MessageID: id}
}
