// Package grpctest is a RocketMQ 5 client for tests. It makes single calls, and repeats none.
package grpctest

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha1" // the protocol's
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
)

// A Message is one of package rmqv2.
type Message interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

// Dial connects to an address.
type Dial func(ctx context.Context, address string) (net.Conn, error)

// A Client is safe for concurrent use. Its methods fail the test if a call fails below the protocol's status.
type Client struct {
	Header http.Header // of every call

	t         testing.TB
	url       string
	transport *http.Transport
}

var ids atomic.Int64

// New returns a client with an id of its own. It uses TLS unless config is nil.
func New(t testing.TB, dial Dial, address string, config *tls.Config) *Client {
	c := &Client{t: t, url: "http://" + address, transport: &http.Transport{
		DialContext:     func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		TLSClientConfig: config, Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
	}}
	c.Header = http.Header{"Content-Type": {"application/grpc"}, "X-Mq-Client-Id": {fmt.Sprint("client-", ids.Add(1))}, "X-Mq-Language": {"JAVA"}}
	if c.transport.Protocols.SetUnencryptedHTTP2(config == nil); config != nil {
		c.transport.Protocols.SetHTTP2(true)
		c.url = "https://" + address
	}
	t.Cleanup(c.transport.CloseIdleConnections)
	return c
}

// SignIn adds credentials to later calls, and returns c.
func (c *Client) SignIn(user, password string) *Client {
	const now = "20260101T120000Z"
	mac := hmac.New(sha1.New, []byte(password))
	mac.Write([]byte(now))
	c.Header.Set("X-Mq-Date-Time", now)
	c.Header.Set("Authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", user, mac.Sum(nil)))
	return c
}

// Frame returns a message as it is in the body of a call.
func Frame(m Message) []byte {
	data, _ := m.MarshalVT() // generated code has no error to return
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data))), data...)
}

// ReadFrame reads one message. It returns io.EOF if there is none.
func ReadFrame(r io.Reader, m Message) error {
	var prefix [5]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return err
	}
	data := make([]byte, binary.BigEndian.Uint32(prefix[1:]))
	if _, err := io.ReadFull(r, data); err != nil {
		return err
	}
	return m.UnmarshalVT(data)
}

// Post starts a call. A method of another service begins with "../". The caller must close the response's body.
func (c *Client) Post(ctx context.Context, method string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path.Join("/apache.rocketmq.v2.MessagingService", method), body)
	if err != nil {
		return nil, err
	}
	req.Header = c.Header.Clone()
	if deadline, ok := ctx.Deadline(); ok {
		req.Header.Set("Grpc-Timeout", fmt.Sprintf("%dm", time.Until(deadline).Milliseconds()))
	}
	return c.transport.RoundTrip(req)
}

// Try makes a call with one response.
func (c *Client) Try(method string, request, response Message) error {
	resp, err := c.Post(c.t.Context(), method, bytes.NewReader(Frame(request)))
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if err := ReadFrame(resp.Body, response); err != nil {
		return fmt.Errorf("%w; header %v, trailer %v", err, resp.Header, resp.Trailer)
	}
	return nil
}

// Call is Try for a call that must have a response.
func (c *Client) Call(method string, request, response Message) {
	c.t.Helper()
	if err := c.Try(method, request, response); err != nil {
		c.t.Errorf("%s: %v", method, err)
	}
}

// Status returns the status of a call, which every response has in the same field.
func (c *Client) Status(method string, request Message) *rmqv2.Status {
	c.t.Helper()
	var response rmqv2.HeartbeatResponse
	c.Call(method, request, &response)
	return response.Status
}

// Name returns a topic or group.
func Name(name string) *rmqv2.Resource { return &rmqv2.Resource{Name: name} }

// NewMessage returns a normal message with a new id.
func NewMessage(topic, body string) *rmqv2.Message {
	return &rmqv2.Message{Topic: Name(topic), Body: []byte(body), SystemProperties: &rmqv2.SystemProperties{
		MessageId: fmt.Sprintf("01%032X", ids.Add(1)), MessageType: rmqv2.MessageType_NORMAL, BodyEncoding: rmqv2.Encoding_IDENTITY,
	}}
}

// Send sends messages in one call.
func (c *Client) Send(messages ...*rmqv2.Message) *rmqv2.SendMessageResponse {
	c.t.Helper()
	response := new(rmqv2.SendMessageResponse)
	c.Call("SendMessage", &rmqv2.SendMessageRequest{Messages: messages}, response)
	return response
}

// NewReceive returns the request of a simple consumer that waits for a second, and hides messages for a minute.
func NewReceive(topic, group string) *rmqv2.ReceiveMessageRequest {
	return &rmqv2.ReceiveMessageRequest{
		Group: Name(group), MessageQueue: &rmqv2.MessageQueue{Topic: Name(topic)}, BatchSize: 32,
		InvisibleDuration: durationpb.New(time.Minute), LongPollingTimeout: durationpb.New(time.Second),
	}
}

// Receive makes one ReceiveMessage call. The status is nil if ctx has ended first.
func (c *Client) Receive(ctx context.Context, request *rmqv2.ReceiveMessageRequest) (status *rmqv2.Status, messages []*rmqv2.Message) {
	c.t.Helper()
	resp, err := c.Post(ctx, "ReceiveMessage", bytes.NewReader(Frame(request)))
	if err == nil {
		defer func() { _ = resp.Body.Close() }()
	}
	for err == nil {
		var next rmqv2.ReceiveMessageResponse
		if err = ReadFrame(resp.Body, &next); next.GetStatus() != nil {
			status = next.GetStatus()
		} else if m := next.GetMessage(); m != nil {
			messages = append(messages, m)
		}
	}
	if !errors.Is(err, io.EOF) && ctx.Err() == nil {
		c.t.Errorf("ReceiveMessage: %v", err)
	}
	return status, messages
}

// Ack acknowledges messages of one topic in one call.
func (c *Client) Ack(group string, messages ...*rmqv2.Message) *rmqv2.Status {
	c.t.Helper()
	request := &rmqv2.AckMessageRequest{Group: Name(group), Topic: messages[0].Topic}
	for _, m := range messages {
		request.Entries = append(request.Entries, &rmqv2.AckMessageEntry{
			MessageId: m.SystemProperties.MessageId, ReceiptHandle: m.SystemProperties.GetReceiptHandle(),
		})
	}
	return c.Status("AckMessage", request)
}

// Telemetry opens a stream and sends settings. The channel has the server's commands, and is closed with the stream.
func (c *Client) Telemetry(ctx context.Context, settings *rmqv2.Settings) <-chan *rmqv2.TelemetryCommand {
	c.t.Helper()
	commands := make(chan *rmqv2.TelemetryCommand, 64)
	body, out := io.Pipe()
	context.AfterFunc(ctx, func() { _ = out.CloseWithError(ctx.Err()) })
	resp, err := c.Post(ctx, "Telemetry", body) // the headers come before any command
	if err != nil {
		c.t.Fatalf("Telemetry: %v", err)
	}
	go func() {
		defer close(commands)
		defer func() { _ = resp.Body.Close() }()
		// A server that has rejected the stream takes no more, and has said why.
		_, _ = out.Write(Frame(&rmqv2.TelemetryCommand{Command: &rmqv2.TelemetryCommand_Settings{Settings: settings}}))
		for {
			command := new(rmqv2.TelemetryCommand)
			if ReadFrame(resp.Body, command) != nil {
				return
			}
			commands <- command
		}
	}()
	return commands
}
