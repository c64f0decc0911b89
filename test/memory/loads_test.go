//go:build system && !race

package memory

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

const mib = 1 << 20

// A load fails its test if one of its requests is not served.
type load struct {
	name string
	run  func(*testing.T, server)
}

// parallel calls f with n connections at once. They stay open until the test ends.
func parallel(t *testing.T, address string, n int, f func(i int, conn net.Conn) error) {
	t.Helper()
	conns := make([]net.Conn, n)
	for i := range conns {
		conns[i] = dial(t, address)
	}
	useAtOnce(t, conns, f)
}

// useAtOnce calls f concurrently with each connection.
func useAtOnce(t *testing.T, conns []net.Conn, f func(i int, conn net.Conn) error) {
	t.Helper()
	var all errgroup.Group
	for i, conn := range conns {
		_ = conn.SetDeadline(time.Now().Add(harness.Patience))
		all.Go(func() error { return f(i, conn) })
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
}

func call(conn net.Conn, code protocol.RequestCode, h protocol.Header, body []byte) (*protocol.Command, error) {
	response, err := harness.Exchange(conn, protocol.NewRequest(code, h, body))
	if err != nil {
		return nil, err
	}
	return response, response.Err()
}

func sends(t *testing.T, s server, n int, topic string, body []byte, batch bool) {
	t.Helper()
	parallel(t, s.remoting, n, func(_ int, conn net.Conn) error {
		_, err := call(conn, protocol.SendMessageV2, &protocol.SendMessageRequestV2{
			ProducerGroup: []byte("g"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1, Batch: batch,
		}, body)
		return err
	})
}

var tinyBatches = load{"six 4 MB batches of one-byte messages", func(t *testing.T, s server) {
	entry, _ := message.AppendBatchEntry(nil, &message.Message{Body: []byte("x")})
	topic := strings.Repeat("t", 70) // nearly the longest for which such a batch is accepted
	sends(t, s, 6, topic, bytes.Repeat(entry, 4*mib/len(entry)), true)
}}

// Each body would decode to hundreds of megabytes.
var tinyElements = load{"15 MB bodies of empty JSON objects", func(t *testing.T, s server) {
	requests := []struct {
		code   protocol.RequestCode
		prefix string
	}{
		{protocol.Heartbeat, `{"consumerDataSet":[`}, {protocol.LockBatchMQ, `{"mqSet":[`},
		{protocol.BatchAckMessage, `{"acks":[`}, {protocol.UpdateAndCreateTopicList, `{"topicConfigList":[`},
	}
	parallel(t, s.remoting, len(requests), func(i int, conn net.Conn) error {
		_, err := call(conn, requests[i].code, nil, []byte(requests[i].prefix+strings.Repeat("{},", 5_000_000)+"{}]}"))
		if !strings.Contains(fmt.Sprint(err), "bytes of memory") {
			return fmt.Errorf("%v was not rejected for its size: %w", requests[i].code, err)
		}
		return nil
	})
}}

var largeSends = load{"thirty 4 MiB messages", func(t *testing.T, s server) {
	sends(t, s, 30, "large", make([]byte, 4*mib), false)
}}

var manyConnections = load{"1000 connections with 100 KB each", func(t *testing.T, s server) {
	sends(t, s, 1000, "t", make([]byte, 100_000), false)
}}

// Forty consumers ask for 4 MiB three times and read nothing. One more must still get its message.
var slowConsumers = load{"consumers that do not read", func(t *testing.T, s server) {
	sends(t, s, 1, "large", make([]byte, 4*mib), false)
	h := &protocol.PullMessageRequest{
		ConsumerGroup: []byte("g"), Topic: []byte("large"), MaxMsgNums: 32, Subscription: []byte("*"),
		SysFlag: protocol.PullSubscription | protocol.PullSuspend, SuspendTimeoutMillis: 30_000,
	}
	before := outputWaits(t, s)
	parallel(t, s.remoting, 40, func(_ int, conn net.Conn) error {
		_, err := conn.Write(bytes.Repeat(protocol.NewRequest(protocol.PullMessage, h, nil).AppendTo(nil), 3))
		return err
	})
	awaitOutputWaits(t, s, before+38) // two responses fit
	parallel(t, s.remoting, 1, func(_ int, conn net.Conn) error {
		_, err := call(conn, protocol.PullMessage, h, nil)
		return err
	})
}}

func awaitOutputWaits(t *testing.T, s server, want int) {
	t.Helper()
	s.child.Ready(func(context.Context) error {
		if n := outputWaits(t, s); n < want {
			return fmt.Errorf("%d responses have had to wait for memory, want %d", n, want)
		}
		return nil
	})
}

func outputWaits(t *testing.T, s server) int {
	t.Helper()
	var info protocol.KVTable
	response, err := harness.Ask(t.Context(), s.remoting, protocol.GetBrokerRuntimeInfo, nil)
	if err == nil {
		err = protocol.Unmarshal(response.Body, &info)
	}
	waits, parseErr := strconv.Atoi(info.Table["memoryWaits_output"])
	if err := cmp.Or(err, parseErr); err != nil {
		t.Fatal(err)
	}
	return waits
}

// Half of the payloads are two large messages and half are tiny ones. Both compress to almost nothing.
var forwardedBatches = load{"compressed batches from twenty sidecars", func(t *testing.T, s server) {
	var plain, packed [2][]byte
	for i, body := range [][]byte{make([]byte, 4*mib-100), []byte("x")} {
		for m := (message.Message{Body: body}); len(plain[i])+len(body)+cargo.EntryBytes <= cargo.MaxPlain>>(2*i); m.QueueOffset++ {
			plain[i] = cargo.AppendEntry(plain[i], &m, 1)
		}
		var err error
		if packed[i], err = cargo.Compress(nil, cargo.Zstd, plain[i]); err != nil {
			t.Fatal(err)
		}
	}
	parallel(t, s.remoting, 20, func(i int, conn net.Conn) error {
		open := protocol.OpenLandingRequest{Topic: "t", Edge: "edge" + strconv.Itoa(i), Source: "s"}
		var claim protocol.OpenLandingResponse
		response, err := call(conn, protocol.OpenLanding, &open, nil)
		if err != nil {
			return err
		}
		if err := response.DecodeHeader(&claim); err != nil {
			return err
		}
		_, err = call(conn, protocol.LandMessages, &protocol.LandMessagesRequest{
			OpenLandingRequest: open, Ticket: claim.Ticket, Compression: cargo.Zstd, Size: int32(len(plain[i%2])),
		}, packed[i%2])
		return err
	})
}}

// posts sends every second body without a Content-Length.
func posts(t *testing.T, s server, n int, contentType string, body []byte) {
	t.Helper()
	var all errgroup.Group
	client := http.Client{Timeout: harness.Patience, Transport: new(http.Transport)}
	defer client.CloseIdleConnections()
	for i := range n {
		all.Go(func() error {
			var in io.Reader = bytes.NewReader(body)
			if i%2 == 1 {
				in = io.MultiReader(in)
			}
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.http+"/v1/topics/t/messages", in)
			if err != nil {
				return err
			}
			req.Header.Set("Content-Type", contentType)
			response, err := client.Do(req)
			if err != nil {
				return err
			}
			defer func() { _ = response.Body.Close() }()
			text, err := io.ReadAll(response.Body)
			if response.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %s", response.Status, text)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
}

func lines(n, bodySize int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "{\"body\":\"%s\"}\n", bytes.Repeat([]byte("x"), bodySize)), n)
}

var largeBodies = load{"large HTTP bodies", func(t *testing.T, s server) {
	posts(t, s, 20, "application/octet-stream", make([]byte, 4*mib))
	posts(t, s, 6, "application/x-ndjson", lines(10_000, 1600))
}}

var tinyLines = load{"NDJSON of one-byte messages", func(t *testing.T, s server) {
	posts(t, s, 50, "application/x-ndjson", lines(10_000, 1))
}}

// The consumers connect while large messages wait, and read nothing.
var eventReaders = load{"fifty event streams that are not read", func(t *testing.T, s server) {
	sends(t, s, 2, "large", make([]byte, 4*mib), false)
	before := outputWaits(t, s)
	parallel(t, s.http, 50, func(_ int, conn net.Conn) error {
		_, err := fmt.Fprintf(conn, "GET /v1/topics/large/events?from=first HTTP/1.1\r\nHost: %s\r\n\r\n", s.http)
		return err
	})
	awaitOutputWaits(t, s, before+48)
}}

func mqttPacket(first byte, content []byte) []byte {
	return append(binary.AppendUvarint([]byte{first}, uint64(len(content))), content...)
}

var largePublishes = load{"200 MQTT clients with 1 MB each", func(t *testing.T, s server) {
	publish := mqttPacket(0x32, append([]byte("\x00\x01t\x00\x01"), make([]byte, 1_000_000)...)) // QoS 1
	parallel(t, s.mqtt, 200, func(i int, conn net.Conn) error {
		connect := mqttPacket(0x10, fmt.Appendf(nil, "\x00\x04MQTT\x04\x02\x00\x00\x00\x03%03d", i))
		_, writeErr := (&net.Buffers{connect, publish}).WriteTo(conn)
		got, want := make([]byte, 8), "\x20\x02\x00\x00\x40\x02\x00\x01" // CONNACK, PUBACK
		if _, err := io.ReadFull(conn, got); string(got) != want {
			return fmt.Errorf("responses %q: %w", got, cmp.Or(writeErr, err, io.ErrUnexpectedEOF))
		}
		return nil
	})
}}
