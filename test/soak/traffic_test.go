//go:build soak

package soak

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

const maxDelay = 15 * time.Second

// A flow is a producer at each site of a kind. It sends one message at a time.
type flow struct {
	name     string
	at       kind
	topic    string
	interval time.Duration
	vary     func(*outgoing, *rand.Rand)
	send     func(*site, outgoing) error
}

var flows = []flow{
	{"readings", anyEdge, readings, 250 * time.Millisecond, withKey, (*site).post},
	{"timer readings", anyEdge, readings, time.Second, withTimer, (*site).post},
	{"level readings", anyEdge, readings, 2 * time.Second, withLevel, (*site).produce},
	{"commands", core, commands, 250 * time.Millisecond, withKey, (*site).produce},
	{"timer commands", core, commands, 500 * time.Millisecond, withTimer, (*site).produce},
	{"level commands", core, commands, 500 * time.Millisecond, withLevel, (*site).produce},
}

type outgoing struct {
	ledger.Message
	id         ledger.ID
	topic, tag string
	level      int
	padding    int // bytes after the body
}

func (m outgoing) padded() []byte { return append(body(m.id), bytes.Repeat([]byte("x"), m.padding)...) }

func withKey(m *outgoing, rng *rand.Rand) { m.Key = fmt.Sprint(m.From, "-", m.Flow, "-", rng.IntN(4)) }

func withTimer(m *outgoing, rng *rand.Rand) { m.Delay = time.Second + upTo(rng, maxDelay-time.Second) }

func withLevel(m *outgoing, rng *rand.Rand) {
	levels := []time.Duration{time.Second, 5 * time.Second, 10 * time.Second}
	m.level = 1 + rng.IntN(len(levels))
	m.Delay = levels[m.level-1]
}

// startTraffic starts all producers. stop waits for their last sends.
func (s *soak) startTraffic() (stop func()) {
	var stopped atomic.Bool
	var producers sync.WaitGroup
	for _, f := range flows {
		for _, at := range s.sites() {
			if at.kind&f.at == 0 {
				continue
			}
			producers.Go(func() {
				rng := s.random(f.name + " at " + at.name)
				for !stopped.Load() {
					f.sendOne(at, rng)
					s.sleep(upTo(rng, 2*f.interval))
				}
			})
		}
	}
	for _, at := range s.edges {
		producers.Go(func() { at.uploadFiles(func() bool { return !stopped.Load() }) })
	}
	return func() {
		stopped.Store(true)
		producers.Wait()
	}
}

func (f flow) sendOne(at *site, rng *rand.Rand) {
	at.sending.RLock()
	defer at.sending.RUnlock()
	m := outgoing{Message: ledger.Message{Flow: f.name, From: at.name, Sent: time.Now()}, topic: f.topic}
	m.tag, m.To = at.address(rng)
	f.vary(&m, rng)
	m.id = at.ledger.Send(m.Message)
	if f.send(at, m) == nil {
		at.ledger.Acknowledge(m.id)
	}
}

// address chooses the sites that must store a message from this one. The core sends to one edge or to all.
func (at *site) address(rng *rand.Rand) (tag string, to []string) {
	if at.kind != core {
		return "", []string{at.name, at.core.name}
	}
	if rng.IntN(2) == 0 {
		edge := pick(rng, at.edges)
		return edge.name, []string{at.name, edge.name}
	}
	for _, other := range at.sites() {
		to = append(to, other.name)
	}
	return "all", to
}

// body returns the only right body of a message.
func body(id ledger.ID) []byte { return bytes.Repeat(fmt.Appendf(nil, "%d ", id), 1+int(id)%64) }

// errNotOK is the error for a message that is stored, but not yet flushed or replicated.
var errNotOK = errors.New("the status is not OK")

// produce sends with the SDK, which does its own retries.
func (at *site) produce(m outgoing) error {
	delay := client.WithDelay(m.Delay)
	if m.level > 0 {
		delay = client.WithDelayLevel(m.level)
	}
	result, err := at.producer.Send(at.ctx, client.NewMessage(m.topic, m.padded(), client.WithTag(m.tag), client.WithOrderingKey(m.Key), delay))
	if err == nil && result.Status != client.SendOK {
		return fmt.Errorf("%w: %v", errNotOK, result.Status)
	}
	return err
}

// post sends over HTTP, to each host in turn and with one idempotency key, until the message is acknowledged.
func (at *site) post(m outgoing) error {
	return at.poll(timeout, func() (err error) {
		for range at.stores {
			preferred := at.preferred.Load()
			err = at.postTo(at.stores[preferred], m)
			if err == nil {
				break
			}
			at.preferred.Store((preferred + 1) % int32(len(at.stores)))
		}
		return err
	})
}

func (at *site) postTo(h *host, m outgoing) error {
	target := "http://" + h.Addr(httpPort) + "/v1/topics/" + m.topic + "/messages"
	request, err := http.NewRequestWithContext(at.ctx, http.MethodPost, target, bytes.NewReader(m.padded()))
	at.must(err)
	request.Header.Set("Idempotency-Key", fmt.Sprint(m.id))
	if m.Key != "" {
		request.Header.Set("X-Sluice-Ordering-Key", m.Key)
	}
	if m.Delay > 0 {
		request.Header.Set("X-Sluice-Delay", fmt.Sprintf("%dms", m.Delay.Milliseconds()))
	}
	response, err := at.web.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode == http.StatusOK {
		return nil
	}
	err = fmt.Errorf("%s rejects message %d with %s: %s", h.name, m.id, response.Status, text)
	if response.StatusCode != http.StatusServiceUnavailable && response.StatusCode != http.StatusTooManyRequests {
		at.must(err) // a producer would not retry
	}
	return err
}
