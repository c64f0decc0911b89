//go:build system

package scale

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/test/harness"
)

// A request appends the frame of request n of a flow to dst.
type request func(dst []byte, n int64) []byte

// A flow is many requests of one kind. Each connection writes a burst of them at
// once, waits for all its answers, and goes on.
type flow struct {
	addr        string
	request     request
	connections int
	burst       int           // requests under way on one connection
	pace        time.Duration // from one burst to the next, at least
	count       int64         // of requests; 0: until the context ends
}

// run returns how long the requests took. A request that is not answered with
// success ends the flow.
func (f flow) run(ctx context.Context) (*latencies, error) {
	all := make([]latencies, f.connections)
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for i := range all {
		g.Go(func() error {
			return onConnection(ctx, f.addr, func(c *connection) error { return f.bursts(ctx, c, &next, &all[i]) })
		})
	}
	err := g.Wait()
	for i := range all[1:] {
		all[0].merge(&all[i+1])
	}
	return &all[0], err
}

func (f flow) bursts(ctx context.Context, c *connection, next *atomic.Int64, took *latencies) error {
	var tick <-chan time.Time
	if f.pace > 0 {
		t := time.NewTicker(f.pace)
		defer t.Stop()
		tick = t.C
	}
	var buf []byte
	for ctx.Err() == nil {
		last := next.Add(int64(f.burst))
		n := last - int64(f.burst)
		if f.count > 0 {
			last = min(last, f.count)
		}
		if n >= last {
			return nil
		}
		buf = buf[:0]
		for i := n; i < last; i++ {
			buf = f.request(buf, i)
		}
		born := time.Now()
		if _, err := c.Write(buf); err != nil {
			return err
		}
		for i := n; i < last; i++ {
			answer, err := c.answer()
			// On a busy host a flush may exceed the stall limit. Send again, as clients do; the
			// delay counts as latency.
			for err == nil && strings.Contains(string(answer.Remark), spool.ErrStalled.Error()) && time.Since(born) < harness.Patience {
				time.Sleep(time.Millisecond)
				if _, err = c.Write(f.request(buf[:0], i)); err == nil {
					answer, err = c.answer()
				}
			}
			if err == nil {
				err = answer.Err()
			}
			if err != nil {
				return err
			}
			took.add(time.Since(born))
		}
		if tick != nil {
			<-tick
		}
	}
	return nil
}

// A connection reads answers.
type connection struct {
	net.Conn
	in  *bufio.Reader
	buf []byte
	cmd protocol.Command
}

// onConnection runs f with a connection that ends with the context.
func onConnection(ctx context.Context, addr string, f func(c *connection) error) error {
	conn, err := sockets.Dial(ctx, addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(&connection{Conn: conn, in: bufio.NewReaderSize(conn, 64<<10)})
}

// answer returns the next answer, which is valid until the one after it.
func (c *connection) answer() (*protocol.Command, error) {
	var length [4]byte
	if _, err := io.ReadFull(c.in, length[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint32(length[:]))
	if n > cap(c.buf) {
		c.buf = make([]byte, n)
	}
	c.buf = c.buf[:n]
	if _, err := io.ReadFull(c.in, c.buf); err != nil {
		return nil, err
	}
	return &c.cmd, c.cmd.Decode(c.buf)
}

// blank is what stands for a request's number in a frame that is made once. Numbers
// begin with it, so all have as many digits.
const blank = 1_000_000_000

// sends are messages of some size, spread over the queues of a topic. A frame is made
// for each queue; a send is a copy with another number in two places.
func sends(topic string, queues int32, size int) request {
	body := bytes.Repeat([]byte("0123456789abcdef"), size/16+1)[:size]
	digits := []byte(strconv.Itoa(blank))
	frames := make([][]byte, queues)
	key := fmt.Sprintf("%016X%016d", time.Now().UnixNano(), blank)
	for q := range queues {
		frames[q] = appendSend(nil, topic, q, blank, key, body)
	}
	opaque := bytes.Index(frames[0], digits)
	inKey := opaque + 1 + bytes.Index(frames[0][opaque+1:], digits)
	return func(dst []byte, n int64) []byte {
		at := len(dst)
		dst = append(dst, frames[n%int64(queues)]...)
		strconv.AppendInt(dst[:at+opaque], blank+n, 10)
		copy(dst[at+inKey:], dst[at+opaque:at+opaque+len(digits)])
		return dst
	}
}

func appendSend(dst []byte, topic string, queue, opaque int32, key string, body []byte) []byte {
	cmd := protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("scale"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate),
		DefaultTopicQueueNums: topicQueues, QueueID: queue, BornTimestamp: time.Now().UnixMilli(),
		Properties: message.AppendProperty(nil, message.PropertyUniqueKey, key),
	}, body)
	cmd.Opaque = opaque
	return cmd.AppendTo(dst)
}
