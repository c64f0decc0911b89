package mqtt

import (
	"bufio"
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"
	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	errFull   = protocol.Errorf(protocol.ServiceNotAvailable, "stream is full")
	errDenied = protocol.Errorf(protocol.NoPermission, "no")
)

// A site is a door with an engine in memory.
type site struct {
	ingesttest.Engine
	t     *testing.T
	o     Options
	door  *Door
	pipes *pipes
	stop  func()
}

func newSite(t *testing.T) *site {
	s := &site{t: t}
	s.o = Options{Listen: "127.0.0.1:0", Dir: t.TempDir(), Ingest: s.Door(t, ingest.DoorSettings{})}
	s.o.Routes = []Route{{"alarm/#", "alarms"}, {"#", "mqtt"}}
	return s
}

// bubble runs a test over pipes and in virtual time, where it can be known that nothing more comes.
// The door starts with the first connection.
func bubble(t *testing.T, test func(*testing.T, *site)) {
	fixture.Bubble(t, func(t *testing.T) { test(t, newSite(t)) })
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *site) start(overPipes bool) {
	door, err := New(s.o)
	must(s.t, err)
	if s.door = door; overPipes {
		door.Close()
		s.pipes = &pipes{conns: make(chan net.Conn)}
		door.listener = s.pipes
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { door.Run(ctx) })
	s.stop = func() { cancel(); running.Wait(); s.door = nil }
	s.t.Cleanup(func() {
		running.Wait()
		left := len(door.sessions.byID) + door.sessions.absent.Len() + len(door.tree.nodes) + len(door.groups.byFilter) + door.connections.count()
		if left > 0 || door.queued.bytes.Load()|door.tree.bytes.Load()|door.receipts.Load()|door.o.Budget.Used() != 0 {
			s.t.Error("sessions or room are left over after the stop")
		}
	})
}

func (s *site) dropped(cause string, want int64) {
	s.t.Helper()
	synctest.Wait()
	if got := s.door.Figures().Dropped; got[cause] != want {
		s.t.Errorf("dropped %v, want %d %s", got, want, cause)
	}
}

type pipes struct {
	net.Listener
	conns chan net.Conn
}

func (p *pipes) Close() error { close(p.conns); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	if conn, ok := <-p.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// A peer is a client that sends and expects single packets, with Paho's codecs.
type peer struct {
	net.Conn
	t       *testing.T
	version byte
	came    chan packet
	connack packet
}

// A packet is a received packet of any type and version.
type packet struct {
	packets.Publish
	kind, ReasonCode byte
	SessionPresent   bool
}

// A request is the packets that an option can change. Only one of them is sent.
type request struct {
	connect    packets.Connect
	publish    packets.Publish
	filter     packets.SubOptions
	Properties packets.Properties
}

type option func(*request)

func lasting(r *request) {
	r.connect.CleanStart, r.Properties.SessionExpiryInterval = false, new(uint32(3600))
}

func as(user, password string) option {
	return func(r *request) {
		c := &r.connect
		c.Username, c.Password, c.UsernameFlag, c.PasswordFlag = user, []byte(password), true, true
	}
}

func withWill(name, payload string, delay uint32) option {
	return func(r *request) {
		c := &r.connect
		c.WillFlag, c.WillRetain, c.WillTopic, c.WillMessage = true, true, name, []byte(payload)
		c.WillProperties = &packets.Properties{WillDelayInterval: &delay}
	}
}

func retain(r *request) { r.publish.Retain = true }
func dup(r *request)    { r.publish.Duplicate = true }

func (r *request) with(options []option) *request {
	for _, o := range options {
		o(r)
	}
	return r
}

func (s *site) dial(version byte) *peer {
	if s.door == nil {
		s.start(true)
	}
	near, far := net.Pipe()
	s.pipes.conns <- far
	p := &peer{Conn: near, t: s.t, version: version, came: make(chan packet, 256)}
	go func() {
		defer close(p.came)
		read := read3
		if version == 5 {
			read = read5
		}
		for in := bufio.NewReader(near); ; {
			pk, err := read(in)
			if err != nil {
				return
			}
			select {
			case p.came <- pk:
			case <-s.t.Context().Done():
			}
		}
	}()
	return p
}

func read5(in *bufio.Reader) (pk packet, err error) {
	got, err := packets.ReadPacket(in)
	if err != nil {
		return pk, err
	}
	pk.kind, pk.PacketID = got.Type, got.PacketID()
	switch c := got.Content.(type) {
	case *packets.Connack:
		pk.ReasonCode, pk.SessionPresent, pk.Properties = c.ReasonCode, c.SessionPresent, c.Properties
	case *packets.Publish:
		pk.Publish = *c
	case *packets.Puback:
		pk.ReasonCode = c.ReasonCode
	case *packets.Pubrec:
		pk.ReasonCode = c.ReasonCode
	case *packets.Suback:
		pk.ReasonCode = c.Reasons[0]
	case *packets.Disconnect:
		pk.ReasonCode = c.ReasonCode
	}
	return pk, nil
}

func read3(in *bufio.Reader) (pk packet, err error) {
	if first, err := in.Peek(1); err == nil {
		pk.kind = first[0] >> 4
	}
	got, err := packets3.ReadPacket(in)
	if err != nil {
		return pk, err
	}
	switch c := got.(type) {
	case *packets3.ConnackPacket:
		pk.ReasonCode, pk.SessionPresent = c.ReturnCode, c.SessionPresent
	case *packets3.PublishPacket:
		pk.Publish = packets.Publish{Topic: c.TopicName, Payload: c.Payload, QoS: c.Qos, Duplicate: c.Dup, Retain: c.Retain}
	case *packets3.SubackPacket:
		pk.ReasonCode = c.ReturnCodes[0]
	}
	pk.PacketID = got.Details().MessageID
	return pk, nil
}

func (s *site) connect(version byte, id string, options ...option) *peer {
	s.t.Helper()
	p := s.dial(version)
	p.sendConnect(id, options...)
	p.connack = p.expect(packets.CONNACK)
	return p
}

func (p *peer) sendConnect(id string, options ...option) {
	r := (&request{connect: packets.Connect{ProtocolName: "MQTT", ProtocolVersion: p.version, ClientID: id, CleanStart: true}}).with(options)
	c := &r.connect
	if c.Properties = &r.Properties; p.version&^bridgeBit == 3 {
		c.ProtocolName = "MQIsdp"
	}
	p.send(c, &packets3.ConnectPacket{
		FixedHeader: packets3.FixedHeader{MessageType: packets.CONNECT}, ProtocolName: c.ProtocolName, ProtocolVersion: p.version,
		ClientIdentifier: id, CleanSession: c.CleanStart, Keepalive: c.KeepAlive,
		WillFlag: c.WillFlag, WillRetain: c.WillRetain, WillQos: c.WillQOS, WillTopic: c.WillTopic, WillMessage: c.WillMessage,
		UsernameFlag: c.UsernameFlag, Username: c.Username, PasswordFlag: c.PasswordFlag, Password: c.Password,
	})
}

// send sends the packet of the peer's version.
func (p *peer) send(v5 packets.Packet, v3 packets3.ControlPacket) {
	if p.version == 5 {
		p.raw(append5(nil, v5)...)
	} else {
		p.raw(append3(nil, v3)...)
	}
}

// raw returns when the door has done all that it can about the bytes.
func (p *peer) raw(b ...byte) {
	_, _ = p.Write(b)
	synctest.Wait()
}

func (p *peer) vanish() {
	_ = p.Close()
	synctest.Wait()
}

func (p *peer) publish(qos byte, id uint16, name, payload string, options ...option) {
	r := (&request{publish: packets.Publish{QoS: qos, PacketID: id, Topic: name, Payload: []byte(payload)}}).with(options)
	r.publish.Properties = &r.Properties
	header := packets3.FixedHeader{MessageType: packets.PUBLISH, Qos: qos, Dup: r.publish.Duplicate, Retain: r.publish.Retain}
	p.send(&r.publish, &packets3.PublishPacket{FixedHeader: header, MessageID: id, TopicName: name, Payload: r.publish.Payload})
}

func (p *peer) ack(kind byte, id uint16) { p.raw(appendAck(nil, kind, id)...) }

func (p *peer) subscribe(filter string, qos byte, options ...option) (code byte) {
	p.t.Helper()
	p.sendSubscribe(filter, qos, options...)
	return p.expect(packets.SUBACK).ReasonCode
}

func (p *peer) sendSubscribe(filter string, qos byte, options ...option) {
	r := (&request{filter: packets.SubOptions{Topic: filter, QoS: qos}}).with(options)
	p.send(&packets.Subscribe{PacketID: 1, Subscriptions: []packets.SubOptions{r.filter}, Properties: &r.Properties}, &packets3.SubscribePacket{
		FixedHeader: packets3.FixedHeader{MessageType: packets.SUBSCRIBE, Qos: 1}, MessageID: 1, Topics: []string{filter}, Qoss: []byte{qos},
	})
}

func (p *peer) sendUnsubscribe(filter string) {
	p.send(&packets.Unsubscribe{PacketID: 1, Topics: []string{filter}}, &packets3.UnsubscribePacket{
		FixedHeader: packets3.FixedHeader{MessageType: packets.UNSUBSCRIBE, Qos: 1}, MessageID: 1, Topics: []string{filter},
	})
}

// hungUp is the kind of packet that a closed connection gives.
const hungUp = 0

func (p *peer) expect(kind byte) (pk packet) {
	p.t.Helper()
	select {
	case pk = <-p.came:
	case <-time.After(ingesttest.Patience):
		p.t.Fatalf("no %s", packets3.PacketNames[kind])
	}
	if pk.kind != kind {
		p.t.Fatalf("got %s %#x %q, want %s", packets3.PacketNames[pk.kind], pk.ReasonCode, pk.Payload, packets3.PacketNames[kind])
	}
	return pk
}

func (p *peer) answered(kind byte, id uint16, code byte) {
	p.t.Helper()
	if pk := p.expect(kind); pk.PacketID != id || pk.ReasonCode != code {
		p.t.Fatalf("answer %#x for %d, want %#x for %d", pk.ReasonCode, pk.PacketID, code, id)
	}
}

// gets expects these messages and nothing more, and returns the last.
func (p *peer) gets(payloads ...string) (pk packet) {
	p.t.Helper()
	for _, want := range payloads {
		if pk = p.expect(packets.PUBLISH); string(pk.Payload) != want {
			p.t.Fatalf("got %.40q, want %.40q", pk.Payload, want)
		}
	}
	p.silent()
	return pk
}

func (p *peer) silent() {
	p.t.Helper()
	synctest.Wait()
	select {
	case pk := <-p.came:
		p.t.Fatalf("got %s %.40q, want nothing", packets3.PacketNames[pk.kind], pk.Payload)
	default:
	}
}
