package sdk

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol/message"
)

// send: the first message creates its topic and arrives with all its fields.
func send(e *env) {
	result := e.send(e.producer(), "größe 中", client.WithTag("tag"), client.WithKeys("k1", "k2"),
		client.WithOrderingKey("pump-7"), client.WithProperty("site", "north"))
	m := e.readTopic(e.topic, "größe 中")[0]
	if result.Status != client.SendOK || result.MessageID == "" || m.ID() != result.MessageID ||
		m.Topic != e.topic || m.QueueID != result.Queue.QueueID || m.QueueOffset != result.QueueOffset {
		e.Errorf("sent %+v, received %+v", result, m.Message)
	}
	site, _ := m.Property("site")
	if m.Tag() != "tag" || !slices.Equal(m.Keys(), []string{"k1", "k2"}) || m.OrderingKey() != "pump-7" || site != "north" {
		e.Errorf("received the properties %q", m.Properties)
	}
}

func sendErrors(e *env) {
	p := e.producerOn(e.connect(), client.ProducerOptions{DefaultTopic: "-"})
	_, err := p.Send(e.ctx, e.message("x"))
	missing := client.ErrTopicNotFound
	if e.target.Sidecar { // its route request creates the topic
		missing = nil
	}
	e.wantError("send to a missing topic", err, missing)
	_, err = p.Send(e.ctx, client.NewMessage("no blanks", []byte("x")))
	e.wantError("send to an illegal topic", err, client.ErrMessage)

	e.createNamedTopic(e.topic+"-large", 1)
	p = e.producerOn(e.connect(), client.ProducerOptions{MaxMessageBytes: 8 << 20, CompressOver: -1})
	_, err = p.Send(e.ctx, client.NewMessage(e.topic+"-large", make([]byte, 5<<20)))
	e.wantError("send above the server's size limit", err, client.ErrMessage)
}

func sendOneWay(e *env) {
	e.createTopic(2)
	p, bodies := e.producer(), numbered("m", 20)
	for _, body := range bodies {
		e.check(p.SendOneWay(e.ctx, e.message(body)))
	}
	e.readTopic(e.topic, bodies...)
}

// sendAsync: through a small buffer, each message is stored once, where its callback says, and
// the messages of a key are stored in the order of the calls.
func sendAsync(e *env) {
	e.createTopic(4)
	p := e.producerOn(e.connect(), client.ProducerOptions{MaxBufferedBytes: 32 << 10})
	bodies := numbered("", 2000)
	var mu sync.Mutex
	results := map[string]client.SendResult{}
	for i, body := range bodies {
		e.check(p.SendAsync(e.ctx, e.message(body, client.WithOrderingKey(fmt.Sprint("key", i%7))), func(r client.SendResult, err error) {
			mu.Lock()
			defer mu.Unlock()
			if _, twice := results[body]; twice || err != nil {
				e.Errorf("callback of message %s: repeated %t, error %v", body, twice, err)
			}
			results[body] = r
		}))
	}
	e.check(p.Flush(e.ctx))
	mu.Lock()
	called := len(results)
	mu.Unlock()
	if called != len(bodies) {
		e.Fatalf("Flush returned after %d of %d callbacks", called, len(bodies))
	}
	got := e.readTopic(e.topic, bodies...)
	for _, m := range got {
		if r := results[string(m.Body)]; r.MessageID != m.ID() || r.Queue.QueueID != m.QueueID || r.QueueOffset != m.QueueOffset {
			e.Fatalf("the callback reported %+v for %+v", r, m.Message)
		}
	}
	slices.SortFunc(got, func(a, b delivery) int { return cmp.Compare(a.QueueOffset, b.QueueOffset) })
	e.wantKeyOrder(got)
}

// wantKeyOrder checks that each ordering key has one queue and that its bodies, which are numbers, rise.
func (e *env) wantKeyOrder(got deliveries) {
	e.Helper()
	previous := map[string]delivery{}
	for _, m := range got {
		if before, ok := previous[m.OrderingKey()]; ok && (before.QueueID != m.QueueID || e.number(before) >= e.number(m)) {
			e.Fatalf("key %s: message %s of queue %d follows message %s of queue %d", m.OrderingKey(), m.Body, m.QueueID, before.Body, before.QueueID)
		}
		previous[m.OrderingKey()] = m
	}
}

func (e *env) number(d delivery) int {
	e.Helper()
	n, err := strconv.Atoi(string(d.Body))
	e.check(err)
	return n
}

func closeFlushes(e *env) {
	e.createTopic(2)
	c, bodies := e.connect(), numbered("m", 200)
	p := e.producerOn(c, client.ProducerOptions{})
	for _, body := range bodies {
		e.check(p.SendAsync(e.ctx, e.message(body), nil))
	}
	e.check(c.Close())
	e.readTopic(e.topic, bodies...)
}

func selector(e *env) {
	queues := e.createTopic(4)
	last := client.SelectorFunc(func(_ *client.Message, queues []client.Queue) int { return len(queues) - 1 })
	p := e.producerOn(e.connect(), client.ProducerOptions{Selector: last})
	e.send(p, "sync")
	e.check(p.SendOneWay(e.ctx, e.message("one-way")))
	e.check(p.SendAsync(e.ctx, e.message("async"), nil))
	for _, m := range e.readTopic(e.topic, "sync", "one-way", "async") {
		if m.QueueID != queues[3].QueueID {
			e.Errorf("message %s is in queue %d, want %d", m.Body, m.QueueID, queues[3].QueueID)
		}
	}
}

// batch: the messages of a batch are adjacent in one queue and keep their own ids and tags.
func batch(e *env) {
	e.createTopic(4)
	bodies := numbered("m", 10)
	var ms []*client.Message
	for _, body := range bodies {
		ms = append(ms, e.message(body, client.WithTag("tag-"+body)))
	}
	results, err := e.producer().SendAll(e.ctx, ms...)
	e.check(err)
	if len(results) != len(ms) {
		e.Fatalf("got %d results for %d messages", len(results), len(ms))
	}
	got := e.readTopic(e.topic, bodies...)
	for i, body := range bodies {
		m, r := got.of(body)[0], results[i]
		if m.ID() != r.MessageID || m.Tag() != "tag-"+body || m.QueueID != results[0].Queue.QueueID || m.QueueOffset != int64(i) || r.QueueOffset != int64(i) {
			e.Errorf("message %d: sent %+v, received %+v", i, r, m.Message)
		}
	}
}

// compression: bodies are stored compressed and delivered as they were sent.
func compression(e *env) {
	e.createTopic(1)
	c := e.connect()
	var bodies []string
	for i, codec := range []message.SysFlag{message.CompressionZlib, message.CompressionLZ4, message.CompressionZstd} {
		p := e.producerOn(c, client.ProducerOptions{Compression: codec})
		direct, async := strings.Repeat(fmt.Sprint("sync ", i), 5000), strings.Repeat(fmt.Sprint("async ", i), 5000)
		e.send(p, direct)
		e.check(p.SendAsync(e.ctx, e.message(async), nil))
		e.check(p.Flush(e.ctx))
		bodies = append(bodies, direct, async)
	}
	for _, m := range e.readTopic(e.topic, bodies...) {
		if int(m.StoreSize) > len(m.Body)/2 {
			e.Errorf("the %d bytes of %.7q take %d bytes in the store", len(m.Body), m.Body, m.StoreSize)
		}
	}
}
