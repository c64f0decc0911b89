//go:build system

package doors

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/test/harness"
)

// An mqttSite is a sidecar, or the current master of a pair. Its upstream is away.
type mqttSite struct {
	mqtt, rocketMQ, http string
	crash                func() // kills the process, and returns when it or its successor serves
}

// enableMQTT adds an MQTT input with the default routes and a feed to a configuration file.
func enableMQTT(t *testing.T, config, address string) {
	text, err := os.ReadFile(config)
	must(t, err)
	input := fmt.Appendf(nil, `mqtt: {listen: %q, feeds: [{topic: commands, publish: "valve/{key}"}]}`, address)
	if bytes.Contains(text, []byte("inputs: {")) {
		text = bytes.Replace(text, []byte("inputs: {"), fmt.Appendf(nil, "inputs: {%s, ", input), 1)
	} else {
		text = bytes.Replace(text, []byte("inputs:\n"), fmt.Appendf(nil, "inputs:\n    %s\n", input), 1)
	}
	must(t, os.WriteFile(config, text, 0o600))
}

func startSingleSite(t *testing.T) *mqttSite {
	h := newHost(t)
	s := &mqttSite{mqtt: harness.FreeAddr(t), rocketMQ: h.RocketMQ, http: h.HTTP}
	enableMQTT(t, h.Config, s.mqtt)
	start := func() {
		h.Child = harness.Launch(t, "sidecar", h.Config)
		h.Child.Ready(h.answers)
	}
	start()
	s.crash = func() {
		h.Child.Kill()
		start()
	}
	return s
}

// startPairSite starts a pair. After a crash the slave is promoted, and the old master returns as its slave.
func startPairSite(t *testing.T) *mqttSite {
	pair := harness.NewSidecarPair(t, [2]string{t.TempDir(), t.TempDir()}, harness.FreeAddr(t))
	master, slave, s := pair[0], pair[1], new(mqttSite)
	addresses := map[*harness.Replica]string{master: harness.FreeAddr(t), slave: harness.FreeAddr(t)}
	start := func(r *harness.Replica) {
		enableMQTT(t, r.Config, addresses[r])
		r.Start()
	}
	awaitInSync := func() {
		slave.Await("a slave in sync", func(s replica.Status) bool { return s.State == replica.Following && s.InSync && s.Promotable })
		master.Await("a master that serves", func(s replica.Status) bool { return s.Ready() && s.InSyncReplicas == 2 })
		s.mqtt, s.rocketMQ, s.http = addresses[master], master.RocketMQ, master.HTTP
	}
	start(master)
	start(slave)
	awaitInSync()
	s.crash = func() {
		master.Child.Kill()
		master, slave = slave, master
		// The command waits for the new master to serve, which needs the old one as its slave.
		harness.Spawn(t, "promote", exec.Command(harness.Binary(), "replica", "promote", "-c", master.Config))
		master.Await("a master", func(s replica.Status) bool { return s.Role == replica.Master })
		slave.Configure(replica.Slave, 2)
		start(slave)
		awaitInSync()
	}
	return s
}

func forEachSite(t *testing.T, test func(t *testing.T, s *mqttSite)) {
	t.Run("restart", func(t *testing.T) { test(t, startSingleSite(t)) })
	t.Run("fail-over", func(t *testing.T) { test(t, startPairSite(t)) })
}

func (s *mqttSite) postCommand(t *testing.T, body string) {
	t.Helper()
	resp, err := http.Post("http://"+s.http+"/v1/topics/commands/messages?key=3", "", strings.NewReader(body))
	must(t, err)
	if must(t, resp.Body.Close()); resp.StatusCode != http.StatusOK {
		t.Fatalf("post %s: %s", body, resp.Status)
	}
}

func TestMQTTSessionsSurviveACrash(t *testing.T) {
	forEachSite(t, func(t *testing.T, s *mqttSite) {
		for clientID, filter := range map[string]string{"absent": "plant/+", "valve": "valve/3", "worker-1": "$share/pool/plant/+", "worker-2": "$share/pool/plant/+"} {
			c := resume(t, s.mqtt, clientID, false)
			c.subscribe(filter, 1)
			c.send(packets.NewControlPacket(packets.Disconnect))
		}
		exact, publisher := resume(t, s.mqtt, "exact", false), resume(t, s.mqtt, "publisher", false)
		exact.subscribe("plant/#", 2)
		publisher.send(publication("plant/pump", "one", 2, 1))
		expectAck[*packets.PubrecPacket](publisher, 1)
		publisher.send(publication("plant/pump", "two", 2, 2))
		expectAck[*packets.PubrecPacket](publisher, 2)
		publisher.sendAck(packets.Pubrel, 2)
		expectAck[*packets.PubcompPacket](publisher, 2)
		released, unreceived := exact.expect("one").MessageID, exact.expect("two").MessageID
		exact.sendAck(packets.Pubrec, released)
		expectAck[*packets.PubrelPacket](exact, released)
		s.postCommand(t, "close")

		s.crash()

		// Packet id 1 is still in use, and packet id 2 is free.
		publisher = resume(t, s.mqtt, "publisher", true)
		repeated := publication("plant/pump", "one", 2, 1)
		repeated.Dup = true
		publisher.send(repeated)
		expectAck[*packets.PubrecPacket](publisher, 1)
		publisher.send(publication("plant/pump", "three", 2, 2))
		expectAck[*packets.PubrecPacket](publisher, 2)
		publisher.send(publication("plant/pump", "four", 2, 1)) // as from a client that has lost its own state
		expectAck[*packets.PubrecPacket](publisher, 1)
		expectSame(t, consume(t, s.rocketMQ, 4), "one", "two", "three", "four")

		exact = resume(t, s.mqtt, "exact", true)
		expectAck[*packets.PubrelPacket](exact, released)
		if p := exact.expect("two"); p.MessageID != unreceived || !p.Dup || p.Qos != 2 {
			t.Errorf("got %v, want a duplicate with packet id %d", p, unreceived)
		}
		exact.expect("three")

		absent, worker := resume(t, s.mqtt, "absent", true), resume(t, s.mqtt, "worker-2", true)
		for _, payload := range []string{"one", "two", "three", "four"} {
			absent.expect(payload)
			worker.expect(payload)
		}
		s.postCommand(t, "open")
		valve := resume(t, s.mqtt, "valve", true)
		valve.expect("close")
		valve.expect("open")
	})
}

// A qos2Publisher keeps a window of messages in flight across connections. Message n has packet id n%window + 1.
type qos2Publisher struct {
	sent, received, completed int // messages that have had PUBLISH, PUBREC and PUBCOMP
}

const publishWindow = 16

func packetID(n int) uint16 { return uint16(n%publishWindow + 1) }

// run repeats what is in flight, and continues until the first messages up to completed have had PUBCOMP.
func (p *qos2Publisher) run(c *mqttClient, completed, total int) {
	for n := p.completed; n < p.received; n++ {
		c.sendAck(packets.Pubrel, packetID(n))
	}
	for next := p.received; p.completed < completed; {
		for ; next < min(total, p.completed+publishWindow); next++ {
			m := publication("plant/pump", fmt.Sprint(next), 2, packetID(next))
			m.Dup, p.sent = next < p.sent, max(p.sent, next+1)
			c.send(m)
		}
		ack := receive[packets.ControlPacket](c)
		id := ack.Details().MessageID
		if _, ok := ack.(*packets.PubrecPacket); ok && id == packetID(p.received) {
			p.received++
			c.sendAck(packets.Pubrel, id)
		} else if _, ok := ack.(*packets.PubcompPacket); ok && id == packetID(p.completed) {
			p.completed++
		} else {
			c.t.Fatalf("got %v in state %+v", ack, *p)
		}
	}
}

func TestMQTTQoS2IsStoredAndQueuedOnceAcrossCrashes(t *testing.T) {
	forEachSite(t, func(t *testing.T, s *mqttSite) {
		const crashes, perCrash, total = 3, 41, 150
		subscriber := resume(t, s.mqtt, "subscriber", false)
		subscriber.subscribe("plant/#", 1)
		subscriber.send(packets.NewControlPacket(packets.Disconnect))
		var publisher qos2Publisher
		for crash := range crashes {
			publisher.run(resume(t, s.mqtt, "publisher", crash > 0), (crash+1)*perCrash, total)
			s.crash()
		}
		c := resume(t, s.mqtt, "publisher", true)
		publisher.run(c, total, total)
		c.publish("plant/pump", fmt.Sprint(total)) // so that a duplicate of the last one shows

		subscriber = resume(t, s.mqtt, "subscriber", true)
		var want []string
		for n := range total + 1 {
			want = append(want, fmt.Sprint(n))
			subscriber.sendAck(packets.Puback, subscriber.expect(want[n]).MessageID)
		}
		expectSame(t, consume(t, s.rocketMQ, len(want)), want...)
	})
}
