// Package mqtttest is an MQTT server for tests under virtual time. It treats the messages that it receives as
// mosquitto does unless its Config says otherwise, and sends only those that a test gives it.
package mqtttest

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/sockets"
)

// A Message is a PUBLISH.
type Message struct {
	packets.Publish
	Client string
	Stored time.Time
	// Aliased means that the packet had an alias in place of the topic.
	Aliased bool
}

// A Verdict is the server's reaction to a message. The zero value accepts it.
type Verdict struct {
	Code   byte // of the acknowledgement, or with Close of the DISCONNECT; 3.1.1 has neither
	Close  bool
	Ignore bool
}

// A Config is the behavior of a Server. Its functions may be nil, and are called one at a time.
type Config struct {
	// Limits are announced under MQTT 5. MaximumPacketSize closes the connection at the fixed header in any version.
	Limits packets.Properties
	// Delay is the time from a packet to its response.
	Delay time.Duration
	// OneSession gives all connections the same client id, like mosquitto's use_username_as_clientid.
	OneSession bool
	// Reject returns the bytes with which a connection is rejected before it is closed.
	Reject func(version byte, client string) (response []byte, rejected bool)
	// Ignores5 leaves a CONNECT of MQTT 5 without a response.
	Ignores5 bool
	// Queued has packets that follow each CONNACK of 3.1.1.
	Queued []byte
	Judge  func(Message) Verdict
	// Grant decides about a subscription, for which the server never sends a message.
	Grant func(filter string) Verdict
}

// Counts are what a Server has seen.
type Counts struct{ Connections, Open, Pings, MostInFlight int }

// A Server keeps its messages across restarts.
type Server struct {
	t       testing.TB
	network sockets.Network
	address string
	running sync.WaitGroup

	mu       sync.Mutex
	config   Config
	listener net.Listener
	sessions map[*session]bool
	messages []Message
	counts   Counts
	kept     map[string]map[uint16]Message // the unreleased QoS 2 messages of persistent sessions, by client
}

// Start runs a server until the test ends.
func Start(t testing.TB, network sockets.Network, config Config) *Server {
	s := &Server{t: t, network: network, address: "127.0.0.1:0", config: config, sessions: map[*session]bool{}, kept: map[string]map[uint16]Message{}}
	s.Restart()
	t.Cleanup(s.Stop)
	return s
}

// Address returns host:port.
func (s *Server) Address() string { return s.address }

// Restart starts a stopped server.
func (s *Server) Restart() {
	listener, err := s.network.Listen(s.address)
	if err != nil {
		s.t.Fatal(err)
	}
	s.address = listener.Addr().String()
	s.locked(func() { s.listener = listener })
	s.running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			c := &session{server: s, conn: conn, responses: make(chan response, 1<<10), unreleased: map[uint16]Message{}, aliases: map[uint16]string{}}
			s.locked(func() {
				if s.sessions[c] = true; s.listener == nil {
					_ = conn.Close()
				}
			})
			s.running.Go(c.respond)
			s.running.Go(c.serve)
		}
	})
}

// Stop closes all connections and the listener.
func (s *Server) Stop() {
	s.locked(func() {
		if s.listener != nil {
			_, s.listener = s.listener.Close(), nil
		}
		for c := range s.sessions {
			_ = c.conn.Close()
		}
	})
	s.running.Wait()
}

// Configure changes the server's behavior.
func (s *Server) Configure(change func(*Config)) { s.locked(func() { change(&s.config) }) }

// ForgetSessions drops the persistent sessions.
func (s *Server) ForgetSessions() { s.locked(func() { clear(s.kept) }) }

// Send writes a packet to each connection.
func (s *Server) Send(packet []byte) {
	var all []*session
	s.locked(func() { all = slices.Collect(maps.Keys(s.sessions)) })
	for _, c := range all {
		_, _ = c.conn.Write(packet)
	}
}

// Messages returns the accepted messages in their order.
func (s *Server) Messages() (list []Message) {
	s.locked(func() { list = slices.Clone(s.messages) })
	return list
}

// Counts returns the statistics.
func (s *Server) Counts() (c Counts) {
	s.locked(func() { c, c.Open = s.counts, len(s.sessions) })
	return c
}

func (s *Server) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// A session is one connection. Its fields are guarded by Server.mu.
type session struct {
	server    *Server
	conn      net.Conn
	responses chan response

	version    byte
	client     string
	takenOver  bool
	inFlight   int
	unreleased map[uint16]Message
	aliases    map[uint16]string
}

type response struct {
	packet    []byte
	due       time.Time
	completes bool // a message
}

func (c *session) respond() {
	for r := range c.responses {
		if time.Sleep(time.Until(r.due)); r.completes {
			c.server.locked(func() { c.inFlight-- })
		}
		_, _ = c.conn.Write(r.packet)
	}
	_ = c.conn.Close()
	c.server.locked(func() { delete(c.server.sessions, c) })
}

func (c *session) serve() {
	defer close(c.responses)
	s := c.server
	for in, open := bufio.NewReader(c.conn), true; open; {
		first, _ := in.ReadByte()
		length, err := binary.ReadUvarint(in)
		var config Config
		if s.locked(func() { config = s.config }); err != nil {
			return
		}
		var r response
		if most := config.Limits.MaximumPacketSize; most != nil && length >= uint64(*most) {
			r.packet, open = c.disconnect(packets.DisconnectPacketTooLarge), false
		} else {
			body := make([]byte, length)
			if _, err := io.ReadFull(in, body); err != nil {
				return
			}
			s.locked(func() { r, open = c.handle(first, body) })
		}
		r.due = time.Now().Add(config.Delay)
		c.responses <- r
	}
}

func (c *session) disconnect(code byte) []byte {
	if c.version < 5 || code == 0 {
		return nil
	}
	return []byte{packets.DISCONNECT << 4, 1, code}
}

func (c *session) handle(first byte, body []byte) (r response, open bool) {
	switch s := c.server; {
	case c.takenOver:
		return r, false
	case first>>4 == packets.CONNECT:
		r.packet, open = c.connect(body)
		return r, open
	case first>>4 == packets.PUBLISH:
		return c.publish(first, body)
	case first == packets.PUBREL<<4|2:
		id := binary.BigEndian.Uint16(body)
		m, known := c.unreleased[id]
		if known {
			c.store(m)
			delete(c.unreleased, id)
		}
		return response{packet: []byte{packets.PUBCOMP << 4, 2, body[0], body[1]}, completes: known}, true
	case first == packets.SUBSCRIBE<<4|2 && s.config.Grant != nil:
		return c.subscribe(body)
	case first == packets.PUBACK<<4, first == packets.PUBREC<<4, first == packets.PUBCOMP<<4:
		return r, true
	case first == packets.PINGREQ<<4:
		s.counts.Pings++
		return response{packet: []byte{packets.PINGRESP << 4, 0}}, true
	default:
		s.t.Errorf("the client sends the packet %#x %x", first, body)
		return r, false
	}
}

// subscribe handles a SUBSCRIBE with one filter.
func (c *session) subscribe(body []byte) (r response, open bool) {
	head, filter := slices.Clone(body[:2]), body[2:]
	if c.version == 5 {
		head, filter = append(head, 0), filter[1+filter[0]:]
	}
	v := c.server.config.Grant(string(filter[2 : len(filter)-1]))
	if v.Close {
		return response{packet: c.disconnect(v.Code)}, false
	}
	return response{packet: slices.Concat([]byte{packets.SUBACK << 4, byte(len(head) + 1)}, head, []byte{v.Code})}, true
}

// resume reports whether the client continues a persistent session.
func (c *session) resume(clean bool) (present bool) {
	s := c.server
	if clean {
		delete(s.kept, c.client)
		return false
	}
	kept, present := s.kept[c.client]
	if present {
		c.unreleased = kept
	}
	s.kept[c.client] = c.unreleased
	return present
}

// resolveAlias completes a message that has only an alias. A refused message does not define one.
func (c *session) resolveAlias(m *Message) {
	alias, most := m.Properties.TopicAlias, c.server.config.Limits.TopicAliasMaximum
	if alias != nil && m.Topic == "" {
		m.Topic, m.Aliased = c.aliases[*alias], true
	}
	if m.Topic == "" || alias != nil && (most == nil || *alias == 0 || *alias > *most) {
		c.server.t.Errorf("the client sends an unknown or illegal topic alias: %s", m.Properties)
	}
}

func (c *session) connect(body []byte) (connack []byte, accepted bool) {
	s := c.server
	s.counts.Connections++
	var err error
	var clean bool
	if c.version = body[len("..MQTT")]; c.version == 5 {
		p := packets.Connect{Properties: new(packets.Properties)}
		err = p.Unpack(bytes.NewBuffer(body))
		c.client, clean = p.ClientID, p.CleanStart
	} else {
		var p packets3.ConnectPacket
		err = p.Unpack(bytes.NewBuffer(body))
		c.client, clean = p.ClientIdentifier, p.CleanSession
	}
	if err != nil {
		s.t.Errorf("malformed CONNECT: %v", err)
	}
	if s.config.Ignores5 && c.version == 5 {
		return nil, true
	}
	if s.config.Reject != nil {
		if response, rejected := s.config.Reject(c.version, c.client); rejected {
			return response, false
		}
	}
	for other := range s.sessions {
		if other != c && other.client != "" && (other.client == c.client || s.config.OneSession) {
			other.takenOver, _ = true, other.conn.Close()
		}
	}
	present := c.resume(clean)
	if c.version < 5 {
		connack = []byte{packets.CONNACK << 4, 2, 0, 0}
		if present {
			connack[2] = 1
		}
		return append(connack, s.config.Queued...), true
	}
	var out bytes.Buffer
	_, err = (&packets.Connack{SessionPresent: present, Properties: &s.config.Limits}).WriteTo(&out)
	return out.Bytes(), err == nil
}

func (c *session) publish(first byte, body []byte) (r response, open bool) {
	s := c.server
	if c.version < 5 { // give it an empty property list
		body = slices.Insert(body, 2+int(binary.BigEndian.Uint16(body))+2, 0)
	}
	m := Message{Client: c.client, Publish: packets.Publish{QoS: first >> 1 & 3, Retain: first&1 != 0, Properties: new(packets.Properties)}}
	if err := m.Unpack(bytes.NewBuffer(body)); err != nil {
		s.t.Errorf("malformed PUBLISH: %v", err)
	}
	c.resolveAlias(&m)
	c.inFlight++
	s.counts.MostInFlight = max(s.counts.MostInFlight, c.inFlight)
	var v Verdict
	if s.config.Judge != nil {
		v = s.config.Judge(m)
	}
	kind, refused := packets.PUBACK, v.Code >= 0x80
	if alias := m.Properties.TopicAlias; alias != nil && !refused {
		c.aliases[*alias] = m.Topic
	}
	switch {
	case v.Close:
		return response{packet: c.disconnect(v.Code)}, false
	case v.Ignore:
		return r, true
	case m.QoS == 2:
		kind = packets.PUBREC
		if _, repeat := c.unreleased[m.PacketID]; !refused && !repeat {
			c.unreleased[m.PacketID] = m
		}
	case !refused:
		c.store(m)
	}
	r = response{packet: []byte{kind << 4, 2, byte(m.PacketID >> 8), byte(m.PacketID)}, completes: m.QoS == 1 || refused}
	if c.version == 5 && v.Code != 0 {
		r.packet[1]++
		r.packet = append(r.packet, v.Code)
	}
	return r, true
}

func (c *session) store(m Message) {
	m.Stored = time.Now()
	c.server.messages = append(c.server.messages, m)
}
