package forwarding

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward"
)

func TestLoadsFillTheLinkAndLetAlarmsPass(t *testing.T) {
	fixture.Slow(t)
	const narrow, wide, long, s = 8000, 1_250_000, 600 * time.Millisecond, time.Second
	for name, c := range map[string]struct {
		load
		last, alarm time.Duration
		bytes       int
	}{
		"compressed":  {load{kind: "sluice", bandwidth: narrow, topics: 1, messages: 10_000}, 38 * s, 5 * s, 27},
		"many topics": {load{kind: "sluice", bandwidth: narrow, topics: 20, messages: 10_000}, 46 * s, 5 * s, 33},
		"lines":       {load{kind: "webhook-lines", bandwidth: narrow, topics: 1, messages: 300, random: true}, 85 * s, 5 * s, 1520},
		"atomic":      {load{kind: "jetstream-atomic", bandwidth: narrow, topics: 1, messages: 300, random: true}, 80 * s, 5 * s, 1350},
		"apache":      {load{kind: "apache", bandwidth: narrow, topics: 1, messages: 300, random: true}, 76 * s, 5 * s, 1250},
		"kafka":       {load{kind: "kafka", bandwidth: narrow, topics: 1, messages: 10_000}, 60 * s, 9 * s, 17},
		"ramp":        {load{kind: "kafka", bandwidth: wide, topics: 1, messages: 2000, random: true}, 27 * s, 0, 1040},
		"burst":       {load{kind: "sluice", bandwidth: wide, topics: 1, messages: 500, random: true, warm: true}, 4 * long, 0, 1070},
		"trickle":     {load{kind: "sluice", bandwidth: wide, topics: 50, messages: 50, warm: true}, 3 * long, 0, 1100},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c.roundTrip, c.alarms = long, c.alarm > 0
				got := c.measure(t)
				alarm := slices.Max(append(got.alarms, 0))
				t.Logf("%s, %d bytes per message, alarms within %s", got.last, got.bytes, alarm)
				if got.last > c.last || got.bytes > c.bytes || alarm > c.alarm {
					t.Errorf("want at most %s, %d bytes and %s", c.last, c.bytes, c.alarm)
				}
			})
		})
	}
}

// A load is traffic for a sidecar with default settings, on a link of limited bandwidth.
type load struct {
	kind             string
	bandwidth        int
	roundTrip        time.Duration
	topics, messages int  // each topic uses one queue
	random           bool // bodies are 1,000 random bytes, and not short readings that compress well
	warm             bool // the queues were in use a while ago
	alarms           bool // one of the highest priority is sent every alarmPeriod
}

const alarmPeriod = 5 * time.Second

// A cost is what it took to forward a load.
type cost struct {
	last   time.Duration // arrival of its last message
	bytes  int           // on the link, per message
	alarms []time.Duration
}

// start returns a model whose cluster has the topics of the load.
func (l load) start(t *testing.T) *model {
	usual := upstreamTopics
	t.Cleanup(func() { upstreamTopics = usual })
	upstreamTopics = []string{"alarm"}
	for i := range l.topics {
		upstreamTopics = append(upstreamTopics, fmt.Sprint("line-", i))
	}
	m := &model{t: t, network: memnet.New(), kind: kindNamed(l.kind)}
	if l.kind == "kafka" { // without the small limit on batches
		m.config.cluster = &kafkaCluster{Cluster: kafkatest.Start(t, m.network, kafkatest.Options{ID: "east", Host: linkHost, Topics: upstreamTopics, MaxBytes: 1 << 20})}
	} else {
		m.config.cluster = m.kind.start(t, m.network, "east", linkHost)
	}
	m.link = newLink(t, m.network, m.kind, l.roundTrip/2)
	m.link.bandwidth, m.history.ranges = l.bandwidth, map[forward.Range]bool{}
	m.sidecar = newSidecar(t, m.link)
	text, err := json.Marshal(object{"roles": []string{"sidecar"}, "sidecar": object{
		"store": object{"segment": "8MiB", "index": false}, "max_message": "64KiB", "default_queues": 1,
		"inputs":    object{"rocketmq": object{"listen": rocketMQInput}, "http": object{"listen": httpInput}},
		"upstreams": object{"core": m.config.cluster.settings(linkHost)},
		"streams":   []object{{"name": "alarms", "topics": []string{"alarm"}, "priority": 10}},
	}})
	must(t, err)
	must(t, os.WriteFile(m.sidecar.loader.File, text, 0o600))
	m.sidecar.start()
	return m
}

// send sends count messages to each topic.
func (l load) send(m *model, count int) {
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	for _, topic := range upstreamTopics[1:] {
		lines := new(bytes.Buffer)
		for i := range count {
			line := object{"body": fmt.Sprintf(`{"sensor":"press-%d","sequence":%d,"temperature":%.2f,"pressure":%.3f,"state":"running"}`, i%10, i, 20+rng.Float64(), rng.Float64())}
			if l.random {
				body := make([]byte, 1000)
				_, _ = source.Read(body)
				line = object{"body_base64": body}
			}
			must(m.t, json.NewEncoder(lines).Encode(line))
			if i%50 == 49 || i == count-1 {
				must(m.t, m.postLines(topic, lines, new(object)))
				lines = new(bytes.Buffer) // the client may still read the old one
			}
		}
	}
}

func (l load) measure(t *testing.T) (c cost) {
	m := l.start(t)
	if l.warm {
		// A cursor that is opened before the broker's session is audited once, which costs its next batch a round trip.
		time.Sleep(10 * time.Second)
		l.send(m, l.messages/l.topics)
		m.drain()
		time.Sleep(20 * time.Second)
	}
	m.link.mu.Lock()
	m.link.carried = 0
	m.link.mu.Unlock()
	began := time.Now().Truncate(time.Millisecond)
	l.send(m, l.messages/l.topics)
	var raised []time.Time
	// The last alarms may be part of the backlog.
	for time.Sleep(alarmPeriod); m.status().Backlog > 2 && time.Since(began) < drainWithin; time.Sleep(alarmPeriod) {
		if l.alarms {
			raised = append(raised, time.Now())
			must(t, m.postLines("alarm", bytes.NewBufferString(`{"body":"low"}`), new(object)))
		}
	}
	m.drain()
	var arrivals []time.Duration
	stored := m.config.cluster.stored()
	slices.SortFunc(stored, func(a, b record) int { return a.stored.Compare(b.stored) })
	for _, r := range stored {
		if r.topic == "alarm" {
			c.alarms = append(c.alarms, r.stored.Sub(raised[len(c.alarms)]))
		} else if !r.stored.Before(began) {
			arrivals = append(arrivals, r.stored.Sub(began))
		}
	}
	if len(arrivals) != l.messages || len(c.alarms) != len(raised) {
		t.Fatalf("%d of %d messages and %d of %d alarms have arrived", len(arrivals), l.messages, len(c.alarms), len(raised))
	}
	m.link.mu.Lock()
	defer m.link.mu.Unlock()
	c.last, c.bytes = arrivals[l.messages-1], m.link.carried/l.messages
	return c
}
