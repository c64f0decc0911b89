//go:build interop

package destinations

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/kafka"
)

const (
	java = "../interop/java/run"
	// kafkaRequestLimit is that of Azure Event Hubs. A broker closes the connection at a larger request.
	kafkaRequestLimit = 1_046_528
)

func TestKafka(t *testing.T) {
	k := startKafka(t)
	k.CreateUser(t, "plant7", secret)
	k.Allow(t, "plant7", "write", "topic", "edge.*")
	t.Run("idempotent", func(t *testing.T) { k.testRecipe(t, "idempotent") })

	for _, operation := range []string{"create", "read", "write"} {
		k.Allow(t, "plant7", operation, "topic", "SLUICE_CURSORS")
	}
	k.Allow(t, "plant7", "write", "transactional_id", "sluice/*")
	t.Run("transactions", func(t *testing.T) {
		k.testRecipe(t, "transactional", "--set", "sidecar.upstreams.central.transactions=true")
		if len(k.Read(t, "SLUICE_CURSORS")) == 0 {
			t.Error("the sidecar has committed no transaction")
		}
	})
	t.Run("oversized", func(t *testing.T) {
		k.testOversized(t, "oversized")
		k.testOversized(t, "oversized-transactional", "--set", "sidecar.upstreams.central.transactions=true")
	})
}

// A kafkaCluster is three brokers, of which the sidecar knows only the listeners with TLS and SCRAM.
type kafkaCluster struct {
	kafka.Cluster
	*kafka.Client
	replacements []string // for newRecipe
}

func startKafka(t *testing.T) *kafkaCluster {
	t.Helper()
	ca := fixture.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: "authority"}})
	issued := fixture.Issue(t, &ca, x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	keystore := issued.Key + ".store"
	fixture.WriteFile(t, keystore, readFile(t, issued.Key)+readFile(t, issued.Cert))

	k := &kafkaCluster{replacements: []string{"ca.pem", ca.Cert}}
	var listeners [][]kafka.Listener
	for _, host := range []string{"k1", "k2", "k3"} {
		address := harness.FreeAddr(t)
		k.replacements = append(k.replacements, host+".example.com:9093", address)
		listeners = append(listeners, []kafka.Listener{{Name: "SECURE", Protocol: "SASL_SSL", Listen: address, Advertised: address}})
	}
	k.Cluster = kafka.StartCluster(t, java, listeners,
		"default.replication.factor=3", "min.insync.replicas=2", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
		"broker.session.timeout.ms=9000", "socket.request.max.bytes="+strconv.Itoa(kafkaRequestLimit),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+keystore, "listener.name.secure.sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.secure.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	k.Client = kafka.StartClient(t, java, k.Addresses())
	return k
}

// Stop kills all brokers.
func (k *kafkaCluster) Stop() {
	for _, broker := range k.Cluster {
		broker.Kill()
	}
}

func (k *kafkaCluster) readings(t *testing.T, topic string) (readings []string) {
	for _, record := range k.Read(t, topic) {
		readings = append(readings, record.Value)
	}
	return readings
}

// testOversized requires a dead letter of a record above the request limit, and each reading after it once.
func (k *kafkaCluster) testOversized(t *testing.T, topic string, flags ...string) {
	const count = 20
	remote := "edge." + topic
	k.CreateTopic(t, remote, 3)
	e := newRecipe(t, k.replacements...).startEdge("to-kafka.yaml", flags...)
	noise := make([]byte, 3*kafkaRequestLimit/2) // which does not compress
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	lines := []string{base64.StdEncoding.EncodeToString(noise)}
	for n := range count {
		lines = append(lines, strconv.Itoa(n))
	}
	e.post(topic, lines...) // to one queue, so that the readings wait behind it
	e.awaitStatus(status.oneDeadLetter)
	awaitReadings(t, count, func() []string { return k.readings(t, remote) })
}

func (k *kafkaCluster) testRecipe(t *testing.T, topic string, flags ...string) {
	remote := "edge." + topic
	k.CreateTopic(t, remote, 3)
	stored := func() []string { return k.readings(t, remote) }
	e := newRecipe(t, k.replacements...).startEdge("to-kafka.yaml", flags...)
	send := e.producer(topic, strconv.Itoa)
	count := e.outage(k, 1000, send)
	awaitReadings(t, count, stored)

	// The leader of a partition in use is killed under traffic, and stays away until everything has arrived.
	leader := k.Cluster[k.Leader(t, remote, k.Read(t, remote)[0].Partition)-1]
	for batch := range 400 {
		send(count, count+20)
		count += 20
		if batch == 200 {
			leader.Kill()
		}
	}
	e.drain()
	awaitReadings(t, count, stored)
	leader.Start()
}
