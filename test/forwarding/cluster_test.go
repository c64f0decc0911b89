package forwarding

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/upstream/forward"
)

// maxBody is the size above which every upstream rejects a message permanently.
const maxBody = 16 << 10

// A cluster is the servers behind one upstream.
type cluster interface {
	// settings returns the upstream's keys that reach the cluster at a host.
	settings(host string) object
	// newSender returns a driver that reaches the cluster over the link.
	newSender(l *link) (forward.Sender, error)
	// stored returns the cluster's messages, each partition in its order.
	stored() []record
	// crashDuring stops a server during work, and starts it again after downtime.
	crashDuring(rng *rand.Rand, work func(), downtime time.Duration)
	// backUp returns a function that puts a server back into its present state. It is not called if the kind hides losses.
	backUp(rng *rand.Rand) (restore func())
	// degrade makes the cluster fail requests transiently until the returned function is called.
	degrade(rng *rand.Rand) (repair func())
}

// A routedCluster has several brokers and a name server.
type routedCluster interface {
	changeRoute(rng *rand.Rand)
}

// A record is a message that an upstream has stored.
type record struct {
	topic     string // empty if the kind has bodiesOnly
	partition string // has a total order: a broker's queue, or a stream
	stored    time.Time
	body      []byte
}

// A startCluster function starts a cluster whose routes, if it has any, name its brokers at host.
type startCluster func(t *testing.T, network *memnet.Network, name, host string) cluster

// A kind is a type of upstream.
type kind struct {
	name      string
	start     startCluster
	readFrame frameReader
	// A kind that deduplicates, or keeps order, does so without exceptions until a step that voids it.
	deduplicates, keepsOrder bool
	// volatile is set if both rest on the sender's memory, which a restart or another name or address of the upstream clears.
	volatile bool
	// modelOnly is set if only a sidecar's configuration makes the kind differ from others.
	modelOnly bool
	// acknowledgesUnflushed is set if a crash may lose what a degraded server has acknowledged.
	acknowledgesUnflushed bool
	// hidesLoss is set if the protocol cannot show that a server has lost what it acknowledged.
	hidesLoss bool
	// bodiesOnly is set if the upstream keeps no topics, and gets no gap records.
	bodiesOnly bool
	// closesAtOversized is set if the server has no response for an oversized message.
	closesAtOversized bool
	// unordered gives the streams the order none. relayed has the routes make pushes to Loki of all messages.
	unordered, relayed bool
	// refusals are the responses of a refusingCluster; nil if the kind's runs use none.
	refusals []refusal
}

var kinds = []kind{
	{name: "sluice", start: startSluice, readFrame: readRocketMQFrame, deduplicates: true, keepsOrder: true},
	{name: "jetstream", start: startJetStream(false), readFrame: readNATSFrame, deduplicates: true},
	{name: "jetstream-atomic", start: startJetStream(true), readFrame: readNATSFrame, deduplicates: true, keepsOrder: true},
	{name: "kafka", start: startKafka(kafkaTransactional), readFrame: readRocketMQFrame, deduplicates: true, keepsOrder: true},
	{name: "kafka-idempotent", start: startKafka(kafkaIdempotent), readFrame: readRocketMQFrame, deduplicates: true, keepsOrder: true, volatile: true},
	{name: "kafka-switching", start: startKafka(kafkaSwitching), readFrame: readRocketMQFrame, modelOnly: true},
	{name: "kafka-plain", start: startKafka(kafkaPlain), readFrame: readRocketMQFrame},
	{name: "postgres", start: startPostgres, readFrame: readChunk, deduplicates: true, keepsOrder: true},
	{name: "directory", start: startDirectory, readFrame: readChunk, deduplicates: true, keepsOrder: true, bodiesOnly: true},
	{name: "apache", start: startApache, readFrame: readRocketMQFrame, acknowledgesUnflushed: true},
	{name: "mqtt5", start: startMQTT("auto"), readFrame: readMQTTFrame, hidesLoss: true},
	{name: "mqtt311", start: startMQTT("3.1.1"), readFrame: readMQTTFrame, hidesLoss: true, closesAtOversized: true},
	{name: "webhook", start: startWebhook("single"), readFrame: readChunk, hidesLoss: true},
	{name: "webhook-lines", start: startWebhook("lines"), readFrame: readChunk, hidesLoss: true},
	{name: "http-input", start: startInput, readFrame: readChunk, deduplicates: true, keepsOrder: true},
}

// refusingKinds have servers that fail for all messages, for some, and at random.
var refusingKinds = []kind{
	refusing("mqtt5", mqtt5Refusals),
	refusing("mqtt311", mqtt311Refusals),
	refusing("webhook", httpRefusals),
	refusing("webhook-lines", httpRefusals),
	refusingKafka(),
}

// roundKinds send several messages in each round trip to a server that takes single ones.
var roundKinds = []kind{
	{name: "refusing-unordered", start: startWebhook("single"), readFrame: readChunk, hidesLoss: true, refusals: httpRefusals, unordered: true},
	{name: "refusing-relayed", start: startWebhook("single"), readFrame: readChunk, hidesLoss: true, refusals: httpRefusals, relayed: true},
}

func refusing(name string, refusals []refusal) kind {
	k := kindNamed(name)
	k.name, k.refusals = "refusing-"+name, refusals
	return k
}

func kindNamed(name string) kind {
	return kinds[slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })]
}
