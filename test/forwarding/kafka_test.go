package forwarding

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/kafka"
)

// A kafkaCluster is a model of Kafka, whose JVM cannot run in virtual time.
type kafkaCluster struct {
	*kafkatest.Cluster
	name   string
	mode   kafkaMode
	rights kafkatest.Hook
	loads  int // of its settings
}

// A kafkaMode is how a sidecar produces.
type kafkaMode int

const (
	kafkaTransactional kafkaMode = iota
	kafkaIdempotent
	kafkaSwitching // between those two, with each new configuration
	kafkaPlain     // the cluster forbids both
)

func startKafka(mode kafkaMode) startCluster {
	return func(t *testing.T, network *memnet.Network, name, host string) cluster {
		if mode == kafkaIdempotent { // a broker soon forgets a producer whose clock is not set
			time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		}
		c := &kafkaCluster{name: name, mode: mode, Cluster: kafkatest.Start(t, network, kafkatest.Options{ID: name, Host: host, Topics: upstreamTopics, MaxBytes: maxBody, LimitPlain: true})}
		c.rights = func(key kmsg.Key, _ string) int16 {
			if mode == kafkaPlain && (key == kmsg.FindCoordinator || key == kmsg.InitProducerID) {
				return kerr.ClusterAuthorizationFailed.Code
			}
			return 0
		}
		c.SetHook(c.rights)
		return c
	}
}

// A closingKafka is a cluster whose brokers close the connection at the produce requests that it refuses.
type closingKafka struct {
	*kafkaCluster
	refuser
}

// refusingKafka returns the kind of upstream with such a cluster, and transactions. Without those, an unanswered batch of
// several records is repeated for longer than the model waits.
func refusingKafka() kind {
	k := refusing("kafka", []refusal{{name: "close"}})
	k.start = func(t *testing.T, network *memnet.Network, name, host string) cluster {
		c := &closingKafka{kafkaCluster: startKafka(kafkaTransactional)(t, network, name, host).(*kafkaCluster)}
		c.SetCloseRule(func(_, _ int, values [][]byte) bool { return len(values) > 0 && c.judge(values...) != nil })
		return c
	}
	return k
}

func (c *kafkaCluster) settings(host string) object {
	c.loads++
	idempotent := c.mode == kafkaIdempotent || c.mode == kafkaSwitching && c.loads%2 == 0
	return object{"kind": "kafka", "transactions": !idempotent, "url": strings.Replace(c.URL(), linkHost, host, 1)}
}

func (c *kafkaCluster) newSender(l *link) (forward.Sender, error) {
	return kafka.New(kafka.Options{URL: c.URL(), Network: l, NoTransactions: c.mode == kafkaIdempotent})
}

func (c *kafkaCluster) stored() (records []record) {
	for _, r := range c.Records(upstreamTopics...) {
		records = append(records, record{r.Topic, fmt.Sprint(c.name, "/", r.Partition), r.Stored, r.Value})
	}
	return records
}

func (c *kafkaCluster) crashDuring(_ *rand.Rand, work func(), downtime time.Duration) {
	work()
	c.Stop()
	c.MoveLeaders()
	time.Sleep(downtime)
	c.Restart()
}

func (c *kafkaCluster) backUp(*rand.Rand) func() { return c.BackUp() }

// degrade fails half of the requests of one type, after the leaders have moved.
func (c *kafkaCluster) degrade(rng *rand.Rand) func() {
	type fault struct {
		keys []kmsg.Key
		code *kerr.Error
	}
	f := pick(rng,
		fault{[]kmsg.Key{kmsg.Produce}, kerr.NotEnoughReplicas}, fault{[]kmsg.Key{kmsg.Produce}, kerr.NotEnoughReplicasAfterAppend},
		fault{[]kmsg.Key{kmsg.InitProducerID, kmsg.EndTxn}, kerr.CoordinatorNotAvailable})
	own := rand.New(rand.NewPCG(rng.Uint64(), 0))
	c.MoveLeaders()
	c.SetHook(func(key kmsg.Key, name string) int16 {
		if slices.Contains(f.keys, key) && own.IntN(2) == 0 {
			return f.code.Code
		}
		return c.rights(key, name)
	})
	return func() { c.SetHook(c.rights) }
}
