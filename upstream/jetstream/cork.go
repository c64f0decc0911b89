package jetstream

import (
	"bytes"
	"context"
	"net/http"
	"sync"

	"github.com/nats-io/nats.go"
)

// maxCorkedBytes bounds the messages that wait for the end of a cork.
const maxCorkedBytes = 32 << 10

// corked has the messages that wait for the end of the link's cork. The link only joins packets, and the client
// library compresses each write to a WebSocket on its own. Messages that it gets together share a write.
type corked struct {
	mu       sync.Mutex // taken before the connection's
	messages []*nats.Msg
	bytes    int
}

// write publishes m after all earlier messages, and keeps no reference to it. A failure closes the connection.
func (c *natsConn) write(m *nats.Msg, size int) error {
	k := &c.corked
	k.mu.Lock()
	defer k.mu.Unlock()
	cork := c.s.link.Corked()
	if cork == nil || !c.webSocket || k.bytes+size > maxCorkedBytes {
		c.uncorkLocked()
		return c.publishNow(m)
	}
	if k.messages == nil {
		context.AfterFunc(cork, func() {
			k.mu.Lock()
			defer k.mu.Unlock()
			c.uncorkLocked()
		})
	}
	header := nats.Header(http.Header(m.Header).Clone())
	k.messages = append(k.messages, &nats.Msg{Subject: m.Subject, Reply: m.Reply, Header: header, Data: bytes.Clone(m.Data)})
	k.bytes += size
	return nil
}

func (c *natsConn) uncorkLocked() {
	for _, m := range c.corked.messages {
		if c.publishNow(m) != nil { // which has failed all flights
			break
		}
	}
	c.corked.messages, c.corked.bytes = nil, 0
}

func (c *natsConn) publishNow(m *nats.Msg) error {
	err := c.nc.PublishMsg(m)
	if err != nil {
		c.close(err) // a later message must not pass this one
	}
	return err
}
