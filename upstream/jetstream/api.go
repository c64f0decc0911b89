package jetstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"
)

// leaderlessRepeat is how often a stream that has lost its leader is asked for its description.
const leaderlessRepeat = time.Second

// An apiRequest is a JetStream API request that awaits its response.
type apiRequest struct {
	subject string
	msg     *nats.Msg
	err     error
	done    chan struct{}
}

// respond keeps the first response. The caller holds the connection's mutex.
func (r *apiRequest) respond(m *nats.Msg, err error) {
	if r.msg == nil && r.err == nil {
		r.msg, r.err = m, err
		close(r.done)
	}
}

func (c *natsConn) apiSubject(api string) string {
	if domain := c.s.o.Domain; domain != "" {
		return "$JS." + domain + ".API." + api
	}
	return "$JS.API." + api
}

// call makes a JetStream API request and decodes the response into result. A user may lack the right
// to any of them, so a denial is remembered and a timeout leaves the connection open.
func (c *natsConn) call(ctx context.Context, api string, request, result any) error {
	subject := c.apiSubject(api)
	body, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("cannot encode %s: %w", api, err)
	}
	began := time.Now()
	m, err := c.exchange(ctx, subject, body)
	if err != nil {
		return err
	}
	if isNoResponders(m) {
		return nats.ErrNoResponders
	}
	var failure struct {
		Error *natsjs.APIError `json:"error"`
	}
	if json.Unmarshal(m.Data, &failure) == nil && failure.Error != nil {
		return failure.Error
	}
	if err := json.Unmarshal(m.Data, result); err != nil {
		return fmt.Errorf("cannot decode the response to %s: %w", api, err)
	}
	if info, ok := result.(*streamInfo); ok {
		c.s.link.NoteTime(info.Time, time.Since(began))
	}
	return nil
}

func (c *natsConn) exchange(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	r := &apiRequest{subject: subject, done: make(chan struct{})}
	c.mu.Lock()
	number, answers, denied := c.next, c.answers, c.denied[subject]
	c.next++
	c.requests[number] = r
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.requests, number)
		if errors.Is(r.err, nats.ErrPermissionViolation) {
			c.denied[subject] = r.err
		}
	}()
	if denied != nil {
		return nil, denied
	}
	send := func() error {
		c.s.CountWire(len(subject) + len(c.inbox) + len(body))
		return c.nc.PublishRequest(subject, c.reply(number), body)
	}
	if err := send(); err != nil {
		return nil, err
	}
	// A cluster ignores requests for a description until it has noticed the crash of the stream's leader.
	var repeat <-chan time.Time
	if c.leaderless.Load() && subject == c.apiSubject("STREAM.INFO."+c.s.o.Stream) {
		repeat = time.Tick(leaderlessRepeat)
	}
	ticker := time.NewTicker(c.s.o.AckTimeout)
	defer ticker.Stop()
	for received := c.socket.received.Load(); ; {
		select {
		case <-repeat:
			_ = send() // fails only with the connection
			continue
		case <-r.done:
			return r.msg, r.err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-c.alive.Done():
			return nil, context.Cause(c.alive)
		case <-ticker.C:
		}
		c.mu.Lock()
		// Bytes that complete no response belong to a large one, which is still arriving.
		arriving := c.answers == answers && c.socket.received.Load() > received
		c.mu.Unlock()
		if !arriving {
			return nil, nats.ErrTimeout
		}
		received = c.socket.received.Load()
	}
}

// A storedMessage is a message of a stream.
type storedMessage struct {
	Subject   string          `json:"subject"`
	Sequence  uint64          `json:"seq"`
	RawHeader []byte          `json:"hdrs"`
	Body      json.RawMessage `json:"data"` // not decoded
	Time      time.Time       `json:"time"`

	header nats.Header
}

// size returns about the bytes that reading the message has cost.
func (m *storedMessage) size() int {
	const framing = 300 // of the request and the response
	return framing + 2*len(m.Subject) + len(m.RawHeader)*4/3 + len(m.Body)
}

// A messageRequest selects the message at a sequence, or with Subject its first from a sequence or time on.
type messageRequest struct {
	Sequence uint64    `json:"seq"`
	Subject  string    `json:"next_by_subj,omitempty"`
	Time     time.Time `json:"start_time,omitzero"` // needs nats-server 2.11
}

// message returns a message of a stream.
func (c *natsConn) message(ctx context.Context, stream string, request messageRequest) (*storedMessage, error) {
	var response struct {
		Message storedMessage `json:"message"`
	}
	if err := c.call(ctx, "STREAM.MSG.GET."+stream, request, &response); err != nil {
		return nil, err
	}
	m := &response.Message
	if len(m.RawHeader) > 0 {
		m.header, _ = nats.DecodeHeadersMsg(m.RawHeader) // without headers it is another publisher's
	}
	return m, nil
}

// streamOf returns the name of the configured stream, or else of the one that takes subject.
func (c *natsConn) streamOf(ctx context.Context, subject string) (string, error) {
	if c.s.o.Stream != "" {
		return c.s.o.Stream, nil
	}
	streams, err := c.streamsOf(ctx, subject)
	if err != nil {
		return "", err
	}
	if len(streams) != 1 {
		return "", ErrNoStream
	}
	return streams[0], nil
}

// streamsOf returns the names of the streams that take a subject, which may have wildcards.
func (c *natsConn) streamsOf(ctx context.Context, subject string) ([]string, error) {
	var response struct {
		Streams []string `json:"streams"`
	}
	err := c.call(ctx, "STREAM.NAMES", map[string]string{"subject": subject}, &response)
	return response.Streams, err
}
