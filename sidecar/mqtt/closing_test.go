package mqtt

import (
	"bufio"
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

// overflow is more messages than an inbox holds, and few enough for a socket's buffer.
const overflow = maxPending/overhead + 2000

func encodePublish(qos byte, payload []byte) []byte {
	header := packets3.FixedHeader{MessageType: packets.PUBLISH, Qos: qos}
	return append3(nil, &packets3.PublishPacket{FixedHeader: header, MessageID: 1, TopicName: "t", Payload: payload})
}

func TestReconnectDoesNotOvertakeTheOldConnection(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.Before(func(context.Context, []message.Message) error {
			time.Sleep(time.Millisecond)
			return nil
		})
		old := s.connect(4, "p", withWill("t", "will", 0))
		go func() {
			_, _ = old.Write(append(bytes.Repeat(encodePublish(0, []byte("x")), 3*overflow), packets.DISCONNECT<<4, 0))
		}()
		began := time.Now()
		s.connect(4, "p")
		if stored, waited := len(s.Stored()), time.Since(began); stored != 3*overflow || waited >= takeOverDelay {
			t.Errorf("stored %d messages within %s, want %d and no will", stored, waited, 3*overflow)
		}
		s.dropped("not-stored", 0)
	})
}

// connectTCP connects the client "p" with MQTT 3.1.1 over a real socket.
func (s *site) connectTCP(address string) net.Conn {
	conn, err := net.Dial("tcp", address)
	must(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write(append3(nil, &packets3.ConnectPacket{
		FixedHeader: packets3.FixedHeader{MessageType: packets.CONNECT}, ProtocolName: "MQTT", ProtocolVersion: 4, ClientIdentifier: "p", CleanSession: true,
	}))
	must(s.t, err)
	return conn
}

func (s *connections) anyHungUp() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		if c.reading.Err() != nil {
			return true
		}
	}
	return false
}

func TestEveryMessageOfQoS0IsStoredOrReportedWhenAConnectionIsEnded(t *testing.T) {
	fixture.Slow(t)
	const maxPacket = 1024
	for name, tt := range map[string]struct {
		first      []byte // sent before the messages
		firstQoS0  int64
		end        func(s *site, address string, stop func())
		storeError error
	}{
		"taken over":        {end: func(s *site, address string, _ func()) { s.connectTCP(address) }},
		"stopped":           {end: func(_ *site, _ string, stop func()) { stop() }},
		"too large":         {first: encodePublish(0, make([]byte, 16*maxPacket)), firstQoS0: 1},
		"after a rejection": {first: encodePublish(1, []byte("x")), storeError: errDenied},
	} {
		t.Run(name, func(t *testing.T) {
			var reported atomic.Int64
			s := newSite(t)
			s.o.MaxPacket, s.o.Skipped = maxPacket, func(skip ingest.Skip) { reported.Add(skip.Messages) }
			door, err := New(s.o)
			must(t, err)
			var storing atomic.Bool
			resume, stopped := make(chan struct{}), make(chan struct{})
			s.Before(func(context.Context, []message.Message) error {
				storing.Store(true)
				<-resume
				return tt.storeError
			})
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			go func() {
				defer close(stopped)
				door.Run(ctx)
			}()

			address := door.listener.Addr().String()
			conn := s.connectTCP(address)
			_, err = read3(bufio.NewReader(conn))
			must(t, err)
			messages := append(bytes.Repeat(encodePublish(0, []byte("x")), overflow), encodePublish(1, []byte("repeated by its sender"))...)
			_, err = conn.Write(append(tt.first, messages...))
			must(t, err)
			if tt.end != nil {
				ingesttest.Await(t, "the first message", storing.Load)
				tt.end(s, address, stop)
				ingesttest.Await(t, "the end of reading", door.connections.anyHungUp)
			}
			close(resume)
			for responses := bufio.NewReader(conn); err == nil; {
				_, err = read3(responses)
			}
			must(t, conn.Close())
			stop()
			<-stopped

			stored, dropped := int64(len(s.Stored())), door.Figures().Dropped["not-stored"]
			if want := overflow + tt.firstQoS0; stored+dropped != want || dropped == 0 || reported.Load() != dropped {
				t.Errorf("%d stored, %d dropped and %d reported; want %d in all", stored, dropped, reported.Load(), want)
			}
		})
	}
}
