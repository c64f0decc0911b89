//go:build interop

package interop

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/kafka"
)

// kafkaSession is how long a login lasts at the listener with SASL and TLS.
const kafkaSession = 2 * time.Second

// A kafkaCluster is one broker with ACLs. Clients of its plain-text listener may do everything.
type kafkaCluster struct {
	*kafka.Broker
	*kafka.Client
	relay *kafkaRelay
	ca    fixture.Issued
	// Keys of an upstream for each listener.
	plain   string
	relayed string // SASL
	secure  string // SASL and TLS
	mutual  string // TLS with a client certificate
}

func startKafka(t *testing.T, settings ...string) *kafkaCluster {
	t.Helper()
	k := &kafkaCluster{ca: fixture.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: "authority"}})}
	server := fixture.Issue(t, &k.ca, x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	keystore := writeConfig(t, t.TempDir(), "server.pem", readText(t, server.Key)+readText(t, server.Cert))
	relay, relayed, secure, mutual := harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)
	const scram = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;"
	k.Broker = kafka.StartBroker(t, program(t, java), []kafka.Listener{
		{Name: "RELAYED", Protocol: "SASL_PLAINTEXT", Listen: relayed, Advertised: relay},
		{Name: "SECURE", Protocol: "SASL_SSL", Listen: secure, Advertised: secure},
		{Name: "MUTUAL", Protocol: "SSL", Listen: mutual, Advertised: mutual},
	}, append([]string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore, "ssl.truststore.type=PEM", "ssl.truststore.location=" + k.ca.Cert,
		"listener.name.mutual.ssl.client.auth=required",
		"listener.name.relayed.sasl.enabled.mechanisms=SCRAM-SHA-256", "listener.name.relayed.scram-sha-256." + scram,
		"listener.name.secure.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		`listener.name.secure.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
		"listener.name.secure.scram-sha-256." + scram, "listener.name.secure.scram-sha-512." + scram,
		`listener.name.secure.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_edge="` + kafkaPassword + `";`,
		fmt.Sprintf("listener.name.secure.connections.max.reauth.ms=%d", kafkaSession.Milliseconds()),
	}, settings...)...)
	k.Client, k.relay = kafka.StartClient(t, program(t, java), k.Address), startKafkaRelay(t, relay, relayed)
	k.plain, k.relayed = fmt.Sprintf(`url: "kafka://%s"`, k.Address), fmt.Sprintf(`url: "kafka://%s"`, relay)
	k.secure, k.mutual = fmt.Sprintf(`url: "tls://%s", tls: {ca: %q}`, secure, k.ca.Cert), fmt.Sprintf(`url: "tls://%s"`, mutual)
	k.CreateUser(t, "edge", kafkaPassword)
	k.allowTransactions(t, "edge")
	k.Allow(t, "edge", "write", "topic", "data-*")
	return k
}

const kafkaPassword = "se,cr=et"

// login returns the keys of an upstream for a user.
func login(user string) string { return fmt.Sprintf(", user: %q, password: %q", user, kafkaPassword) }

// allowTransactions grants the documented rights, apart from Write on the data topics.
func (k *kafkaCluster) allowTransactions(t *testing.T, user string) {
	t.Helper()
	k.Allow(t, user, "read", "topic", "SLUICE_CURSORS")
	k.Allow(t, user, "write", "topic", "SLUICE_CURSORS")
	k.Allow(t, user, "write", "transactional_id", "sluice/*")
}

// startEdge creates a topic with three partitions, and starts a sidecar for it.
func (k *kafkaCluster) startEdge(t *testing.T, topic, keys string, more ...string) *kafkaEdge {
	t.Helper()
	k.CreateTopic(t, topic, 3)
	return startKafkaEdge(t, topic, keys, more...)
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestForwardingToKafka(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	k := startKafka(t)
	t.Run("first start", k.testFirstStart)
	k.CreateTopic(t, "SLUICE_CURSORS", 1, "cleanup.policy=compact") // for a -run that leaves out the first start
	t.Run("records", k.testRecords)
	t.Run("partitions", k.testPartitions)
	t.Run("compression", k.testCompression)
	t.Run("invalid records", k.testInvalidRecords)
	t.Run("missing and denied topics", k.testUnavailableTopics)
	t.Run("denied topic of a message", k.testDeniedTopicOfAMessage)
	t.Run("client certificate", k.testClientCertificate)
	t.Run("SASL", k.testSASL)
	t.Run("wrong password", k.testWrongPassword)
	t.Run("write only", k.testWriteOnly)
	t.Run("idempotence", k.testIdempotence)
	t.Run("token", k.testToken)
	t.Run("cuts", k.testCuts)
	t.Run("late requests", k.testLateRequests)
	t.Run("killed sidecar", k.testKilledSidecar)
	t.Run("topic created again", k.testRecreatedTopic)
	t.Run("killed and restored broker", k.testKilledBroker)
}

// The cluster has neither SLUICE_CURSORS nor a transaction log yet.
func (k *kafkaCluster) testFirstStart(t *testing.T) {
	e := k.startEdge(t, "first", k.plain)
	e.send(t, 100)
	e.checkExactlyOnce(t, k.Client)
	if len(k.Read(t, "SLUICE_CURSORS")) == 0 {
		t.Error("SLUICE_CURSORS is empty")
	}
}

func (k *kafkaCluster) testRecords(t *testing.T) {
	k.CreateTopic(t, "site.records.readings", 1)
	e := startKafkaEdge(t, "records", k.plain+`, topic: "site.{edge}.{topic}"`, "default_queues: 1")
	before := time.Now().UnixMilli()
	e.mustPost(t, "readings",
		posted{Body: "ordered ü中", ID: "A", OrderingKey: "pump", Key: "lookup", Tag: "hot", Properties: map[string]string{"unit": "°C"}},
		posted{Body: "with a lookup key", ID: "B", Key: "lookup"},
		posted{Body: "without a key", ID: "C"})
	stored := time.Now()
	e.drained(t)
	forwarded := time.Now()
	want := []kafka.Record{
		{Key: []byte("pump"), Value: "ordered ü中", Headers: map[string]string{"UNIQ_KEY": "A", "__SHARDINGKEY": "pump", "KEYS": "lookup", "TAGS": "hot", "unit": "°C"}},
		{Key: []byte("lookup"), Value: "with a lookup key", Headers: map[string]string{"UNIQ_KEY": "B", "KEYS": "lookup"}},
		{Value: "without a key", Headers: map[string]string{"UNIQ_KEY": "C"}},
	}
	got := k.Read(t, "site.records.readings")
	if len(got) != len(want) {
		t.Fatalf("received %+v", got)
	}
	for i, r := range got {
		w := want[i]
		w.Headers["SLUICE_EDGE"], w.Headers["SLUICE_BORN"] = "records", r.Headers["SLUICE_BORN"]
		if !slices.Equal(r.Key, w.Key) || (r.Key == nil) != (w.Key == nil) || r.Value != w.Value || !maps.Equal(r.Headers, w.Headers) {
			t.Errorf("received %+v, want %+v", r, w)
		}
		born, _ := strconv.ParseInt(r.Headers["SLUICE_BORN"], 10, 64)
		if born < before || born > stored.UnixMilli() || r.Time.UnixMilli() < born || r.Time.After(forwarded) {
			t.Errorf("%q is born at %d with the timestamp %v; it was posted at %d", r.Value, born, r.Time, before)
		}
	}
}

// A key goes to the partition that Java's producer chooses. Messages without a key keep the order of their local queue.
func (k *kafkaCluster) testPartitions(t *testing.T) {
	for _, topic := range []string{"by-sluice", "by-java", "unkeyed"} {
		k.CreateTopic(t, topic, 7)
	}
	e := startKafkaEdge(t, "partitions", k.plain)
	var keyed []posted
	for n := range 200 {
		keyed = append(keyed, posted{Body: strconv.Itoa(n), OrderingKey: strconv.Itoa(n) + strings.Repeat("ü", n%5)})
	}
	e.mustPost(t, "by-sluice", keyed...)
	for n := range 40 {
		e.places = append(e.places, e.mustPost(t, "unkeyed", posted{Body: strconv.Itoa(n)})...)
	}
	e.drained(t)
	k.Produce(t, "by-java", k.Load(t, "by-sluice"))
	partitions := func(topic string) map[string]int {
		byKey := map[string]int{}
		for _, r := range k.Read(t, topic) {
			byKey[string(r.Key)] = r.Partition
		}
		return byKey
	}
	if got, want := partitions("by-sluice"), partitions("by-java"); len(got) != len(keyed) || !maps.Equal(got, want) {
		t.Errorf("the partitions are %v, and Java's %v", got, want)
	}
	unkeyed := k.Read(t, "unkeyed")
	for i, r := range unkeyed {
		n, _ := strconv.Atoi(r.Value)
		unkeyed[i].Key = fmt.Appendf(nil, "queue %d", e.places[n].Queue)
	}
	e.checkArrived(t, unkeyed)
}

func (k *kafkaCluster) testCompression(t *testing.T) {
	e := startKafkaEdge(t, "compression", k.plain,
		"streams: [{name: a, topics: [none], compression: none}, {name: b, topics: [lz4], compression: lz4}, {name: c, topics: [zstd], compression: zstd}]")
	body := strings.Repeat("compressible ", 20_000) // several blocks
	for topic, codec := range map[string]byte{"none": 0, "lz4": 3, "zstd": 4, "unset": 4} {
		k.CreateTopic(t, topic, 1)
		e.mustPost(t, topic, posted{Body: body})
		e.drained(t)
		if got := k.Read(t, topic); len(got) != 1 || got[0].Value != body {
			t.Errorf("%s: received %d records, want one with the body", topic, len(got))
		}
		const attributes = 22 // the low byte, in a record batch
		if got := readText(t, filepath.Join(k.Dir, topic+"-0", "00000000000000000000.log"))[attributes] & 7; got != codec {
			t.Errorf("%s is stored with codec %d, want %d", topic, got, codec)
		}
	}
}

func (k *kafkaCluster) testInvalidRecords(t *testing.T) {
	k.CreateTopic(t, "small", 1, "max.message.bytes=2000")
	k.CreateTopic(t, "compacted", 1, "cleanup.policy=compact")
	e := startKafkaEdge(t, "invalid", k.plain, "default_queues: 1", "streams: [{name: a, topics: [small], compression: none}]")
	// The valid records exceed the limit together.
	a, b, c := strings.Repeat("a", 1200), strings.Repeat("b", 1200), strings.Repeat("c", 1200)
	e.mustPost(t, "small", posted{Body: a}, posted{Body: b}, posted{Body: strings.Repeat("x", 2001)}, posted{Body: c})
	e.mustPost(t, "compacted", posted{Body: a, Key: "a"}, posted{Body: b, Key: "b"}, posted{Body: "no key"}, posted{Body: c, Key: "c"})
	report := e.drained(t)
	if ranges := report.Upstreams[0].Sender.Ranges; report.DeadLetters.Messages != 2 || len(ranges) > 0 {
		t.Errorf("%d dead letters and the ranges %+v; want 2 and none", report.DeadLetters.Messages, ranges)
	}
	for _, topic := range []string{"small", "compacted"} {
		got := k.Read(t, topic)
		if !slices.EqualFunc(got, []string{a, b, c}, func(r kafka.Record, body string) bool { return r.Value == body }) {
			t.Errorf("%s has %.10v", topic, got)
		}
	}
}

// Such a topic waits, and holds up no other.
func (k *kafkaCluster) testUnavailableTopics(t *testing.T) {
	k.CreateTopic(t, "denied", 3)
	k.CreateTopic(t, "data-other", 1)
	for i, c := range []struct {
		topic  string
		repair func()
	}{
		{"data-missing", func() { k.CreateTopic(t, "data-missing", 3) }},
		{"denied", func() { k.Allow(t, "edge", "write", "topic", "denied") }},
	} {
		e := startKafkaEdge(t, c.topic, k.relayed+login("edge"))
		e.send(t, 50)
		e.awaitProblem(t, "topic "+c.topic)
		e.mustPost(t, "data-other", posted{Body: c.topic})
		k.Await(t, "data-other", i+1)
		c.repair()
		e.checkExactlyOnce(t, k.Client)
	}
}

// Kafka denies a topic in its metadata, or if the user may read it, in the transaction.
func (k *kafkaCluster) testDeniedTopicOfAMessage(t *testing.T) {
	for _, topic := range []string{"data-tagged", "hidden", "readable"} {
		k.CreateTopic(t, topic, 1)
	}
	k.Allow(t, "edge", "read", "topic", "readable")
	e := startKafkaEdge(t, "tagged", k.relayed+login("edge")+`, topic: "{tag}"`, "default_queues: 1")
	e.mustPost(t, "tagged", posted{Body: "a", Tag: "data-tagged"}, posted{Body: "x", Tag: "readable"},
		posted{Body: "b", Tag: "data-tagged"}, posted{Body: "y", Tag: "hidden"}, posted{Body: "c", Tag: "data-tagged"})
	letters, got := e.drained(t).DeadLetters.Messages, k.Read(t, "data-tagged")
	if letters != 2 || !slices.EqualFunc(got, []string{"a", "b", "c"}, func(r kafka.Record, body string) bool { return r.Value == body }) {
		t.Errorf("%d dead letters and the records %v; want 2, and a, b and c", letters, got)
	}
}
