package forwarding

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"
)

const keysPerTopic = 16

// produce sends a batch of random messages to one topic.
func (m *model) produce(rng *rand.Rand) {
	topic := pick(rng, topics...)
	batch := make([]*sent, 1+rng.IntN(pick(rng, 3, 20, 120)))
	for i := range batch {
		s := &sent{topic: topic, key: fmt.Sprint("key-", rng.IntN(keysPerTopic)), size: pick(rng, 40, 40, 100, 100, 100, 1500)}
		s.filtered = topic == orders && rng.IntN(10) == 0
		if m.sendsOversized && topic != readings && rng.IntN(100) == 0 { // compression would make it fit
			s.size = maxBody + 1000
		}
		if m.sendsBad && rng.IntN(150) == 0 {
			s.size = badSize
		}
		batch[i] = s
	}
	m.post(batch)
}

// traffic sends a few batches. The last one is usually still in flight when it returns.
func (m *model) traffic(rng *rand.Rand) {
	for range 1 + rng.IntN(4) {
		m.produce(rng)
		m.sleep(time.Duration(rng.Int64N(int64(4 * m.link.latency))))
	}
}

// post sends messages of one topic to the HTTP input, once, and adds them to the history.
func (m *model) post(batch []*sent) {
	var lines bytes.Buffer
	for _, s := range batch {
		s.number = len(m.history.sent)
		m.history.sent = append(m.history.sent, s)
		line := object{"body": s.body(), "ordering_key": s.key}
		if s.filtered {
			line["tag"] = filteredTag
		}
		must(m.t, json.NewEncoder(&lines).Encode(line))
	}
	var receipt struct {
		Messages []struct {
			Queue  int
			Offset int64
		}
	}
	if err := m.postLines(batch[0].topic, &lines, &receipt); err != nil {
		if !m.sidecar.plug.pulled.Load() {
			m.t.Fatalf("cannot send to %s: %v", batch[0].topic, err)
		}
		return
	}
	for i, s := range batch {
		s.acknowledged, s.queue, s.offset = true, receipt.Messages[i].Queue, receipt.Messages[i].Offset
	}
}

func (m *model) postLines(topic string, lines io.Reader, receipt any) error {
	client := http.Client{Transport: &http.Transport{DialContext: m.network.DialContext, DisableKeepAlives: true}, Timeout: time.Minute}
	resp, err := client.Post("http://"+httpInput+"/v1/topics/"+topic+"/messages", "application/x-ndjson", lines)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return json.Unmarshal(text, receipt)
}
