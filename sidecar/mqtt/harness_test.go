package mqtt

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mochi-mqtt/server/v2/packets"
	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errFull = protocol.Errorf(protocol.ServiceNotAvailable, "stream is full")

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
	synctest.Test(t, func(t *testing.T) { test(t, newSite(t)) })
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
		left := len(door.sessions.latest) + len(door.sessions.served) + len(door.sessions.absent) + door.server.Clients.Len()
		if left > 0 || door.queued.bytes.Load() != 0 || door.filterBytes.Load() != 0 || door.o.Budget.Used() != 0 {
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

// A peer is a client that sends and expects single packets.
type peer struct {
	net.Conn
	t       *testing.T
	version byte
	came    chan packets.Packet
	connack packets.Packet
}

type option func(*packets.Packet)

func lasting(pk *packets.Packet) {
	pk.Connect.Clean, pk.Properties.SessionExpiryInterval, pk.Properties.SessionExpiryIntervalFlag = false, 3600, true
}

func as(user, password string) option {
	return func(pk *packets.Packet) {
		c := &pk.Connect
		c.Username, c.Password, c.UsernameFlag, c.PasswordFlag = []byte(user), []byte(password), true, true
	}
}

func withWill(name, payload string, delay uint32) option {
	return func(pk *packets.Packet) {
		c := &pk.Connect
		c.WillFlag, c.WillRetain, c.WillTopic, c.WillPayload, c.WillProperties.WillDelayInterval = true, true, name, []byte(payload), delay
	}
}

func retain(pk *packets.Packet) { pk.FixedHeader.Retain = true }
func dup(pk *packets.Packet)    { pk.FixedHeader.Dup = true }

func (s *site) dial(version byte) *peer {
	if s.door == nil {
		s.start(true)
	}
	near, far := net.Pipe()
	s.pipes.conns <- far
	p := &peer{Conn: near, t: s.t, version: version, came: make(chan packets.Packet, 256)}
	go func() {
		defer close(p.came)
		for in := bufio.NewReader(near); ; {
			pk, err := readPacket(in, version)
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

func readPacket(in *bufio.Reader, version byte) (pk packets.Packet, err error) {
	first, _ := in.ReadByte()
	pk.ProtocolVersion, _ = version, pk.FixedHeader.Decode(first)
	if pk.FixedHeader.Remaining, _, err = packets.DecodeLength(in); err != nil {
		return pk, err
	}
	body := make([]byte, pk.FixedHeader.Remaining)
	if _, err = io.ReadFull(in, body); err != nil {
		return pk, err
	}
	decode, ok := map[byte]func([]byte) error{
		packets.Connack: pk.ConnackDecode, packets.Publish: pk.PublishDecode, packets.Suback: pk.SubackDecode,
		packets.Disconnect: pk.DisconnectDecode, packets.Pingresp: pk.PingrespDecode, packets.Unsuback: pk.UnsubackDecode,
	}[pk.FixedHeader.Type]
	if !ok {
		decode = pk.PubackDecode
	}
	err = decode(body)
	return pk, err
}

func (s *site) connect(version byte, id string, options ...option) *peer {
	s.t.Helper()
	p := s.dial(version)
	pk := packets.Packet{Connect: packets.ConnectParams{ProtocolName: []byte("MQTT"), ClientIdentifier: id, Clean: true}}
	p.send(packets.Connect, pk, (*packets.Packet).ConnectEncode, options...)
	p.connack = p.expect(packets.Connack)
	return p
}

func (p *peer) send(kind byte, pk packets.Packet, encode func(*packets.Packet, *bytes.Buffer) error, options ...option) {
	pk.FixedHeader.Type, pk.ProtocolVersion = kind, p.version
	for _, o := range options {
		o(&pk)
	}
	var b bytes.Buffer
	must(p.t, encode(&pk, &b))
	p.raw(b.Bytes()...)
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
	pk := packets.Packet{FixedHeader: packets.FixedHeader{Qos: qos}, PacketID: id, TopicName: name, Payload: []byte(payload)}
	p.send(packets.Publish, pk, (*packets.Packet).PublishEncode, options...)
}

func (p *peer) ack(kind byte, id uint16) {
	var b bytes.Buffer
	appendAck(&b, kind, id)
	p.raw(b.Bytes()...)
}

func (p *peer) subscribe(filter string, qos byte, options ...option) (code byte) {
	p.t.Helper()
	pk := packets.Packet{FixedHeader: packets.FixedHeader{Qos: 1}, PacketID: 1, Filters: packets.Subscriptions{{Filter: filter, Qos: qos}}}
	p.send(packets.Subscribe, pk, (*packets.Packet).SubscribeEncode, options...)
	return p.expect(packets.Suback).ReasonCodes[0]
}

// hungUp is the kind of packet that a closed connection gives.
const hungUp = packets.Reserved

func (p *peer) expect(kind byte) (pk packets.Packet) {
	p.t.Helper()
	select {
	case pk = <-p.came:
	case <-time.After(ingesttest.Patience):
		p.t.Fatalf("no %s", packets.PacketNames[kind])
	}
	if pk.FixedHeader.Type != kind {
		p.t.Fatalf("got %s %q, want %s", packets.PacketNames[pk.FixedHeader.Type], pk.Payload, packets.PacketNames[kind])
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
func (p *peer) gets(payloads ...string) (pk packets.Packet) {
	p.t.Helper()
	for _, want := range payloads {
		if pk = p.expect(packets.Publish); string(pk.Payload) != want {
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
		p.t.Fatalf("got %s %.40q, want nothing", packets.PacketNames[pk.FixedHeader.Type], pk.Payload)
	default:
	}
}
