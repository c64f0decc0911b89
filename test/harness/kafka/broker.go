// Package kafka runs Kafka's broker and its Java clients, through the script test/interop/java/run.
package kafka

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

const bootTime = 3 * time.Minute // on a busy machine

// A Broker is one process of a cluster, and also one of its controllers.
type Broker struct {
	Address string // of the plain-text listener LOCAL
	Dir     string // log directory

	t              testing.TB
	script, config string
	child          *harness.Child
}

// A Listener is a further address of a broker.
type Listener struct {
	Name, Protocol     string
	Listen, Advertised string
}

// StartBroker starts a cluster of one broker that lives as long as t. settings are lines of its properties file.
func StartBroker(t testing.TB, script string, listeners []Listener, settings ...string) *Broker {
	t.Helper()
	return StartCluster(t, script, [][]Listener{listeners}, settings...)[0]
}

// newBroker writes a broker's properties file, in which settings override the defaults.
func newBroker(t testing.TB, script, controller string, listeners []Listener, settings []string) *Broker {
	t.Helper()
	b := &Broker{t: t, script: script, Address: harness.FreeAddrTB(t), Dir: filepath.Join(t.TempDir(), "logs")}
	listen, advertised, protocols := "CONTROLLER://"+controller, "CONTROLLER://"+controller, "CONTROLLER:PLAINTEXT"
	for _, l := range append([]Listener{{"LOCAL", "PLAINTEXT", b.Address, b.Address}}, listeners...) {
		listen += fmt.Sprintf(",%s://%s", l.Name, l.Listen)
		advertised += fmt.Sprintf(",%s://%s", l.Name, l.Advertised)
		protocols += fmt.Sprintf(",%s:%s", l.Name, l.Protocol)
	}
	// A killed broker cannot register again until its session has expired.
	b.config = harness.WriteConfigTB(t, "kafka", `
process.roles=broker,controller
listeners=%s
advertised.listeners=%s
listener.security.protocol.map=%s
inter.broker.listener.name=LOCAL
controller.listener.names=CONTROLLER
log.dirs=%s
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=3000
initial.broker.registration.timeout.ms=180000
auto.create.topics.enable=false
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=2
log.cleaner.dedupe.buffer.size=2097152
log.index.size.max.bytes=262144
%s
`, listen, advertised, protocols, b.Dir, strings.Join(settings, "\n"))
	return b
}

// Start starts the broker's process, and waits until it listens.
func (b *Broker) Start() {
	b.t.Helper()
	b.spawn()
	b.awaitListener()
}

func (b *Broker) spawn() {
	b.t.Helper()
	b.child = harness.SpawnTB(b.t, "kafka", exec.Command(b.script, "kafka", b.config))
}

func (b *Broker) awaitListener() {
	b.t.Helper()
	for late := time.After(bootTime); ; {
		conn, err := net.Dial("tcp", b.Address)
		if err == nil {
			must(b.t, conn.Close())
			return
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-b.child.Ended():
			b.t.Fatal("Kafka has ended")
		case <-late:
			b.t.Fatalf("Kafka does not listen: %v", err)
		}
	}
}

// Kill ends the broker's process as kill -9 does.
func (b *Broker) Kill() { b.child.Kill() }
