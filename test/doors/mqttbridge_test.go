//go:build system

package doors

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/test/harness"
)

// startBridge starts Debian's mosquitto with a bridge, and returns its address. Other settings keep their defaults.
func startBridge(t *testing.T, remote, version, topic string, settings ...string) string {
	port := harness.FreePort(t)
	// Changing the user would cancel the signal that ends it with the test.
	config := harness.WriteConfig(t, "mosquitto", `
user root
listener %d 127.0.0.1
allow_anonymous true
connection uplink
address %s
bridge_protocol_version %s
topic %s
%s
`, port, remote, version, topic, strings.Join(settings, "\n"))
	harness.Spawn(t, "mosquitto", exec.Command("mosquitto", "-c", config))
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// awaitBridge waits until a mosquitto reports that its bridge is connected.
func awaitBridge(t *testing.T, address string) {
	c := resume(t, address, "observer", false)
	c.subscribe("$SYS/broker/connection/+/state", 0)
	for state := ""; state != "1"; {
		state = string(receive[*packets.PublishPacket](c).Payload)
	}
}

// expectBridged checks the stored messages. The bridge's state message may be in another queue, and so at any position.
func expectBridged(t *testing.T, s *mqttSite, want ...string) {
	t.Helper()
	expectSame(t, slices.DeleteFunc(consume(t, s.rocketMQ, len(want)+1), func(body string) bool { return body == "1" }), want...)
}

func TestMosquittoBridge(t *testing.T) {
	for _, version := range []string{"mqttv31", "mqttv311", "mqttv50"} {
		t.Run(version+"/out", func(t *testing.T) {
			s := startSingleSite(t)
			subscriber := resume(t, s.mqtt, "subscriber", false)
			subscriber.subscribe("hall/#", 0)
			bridge := startBridge(t, s.mqtt, version, "hall/# out")
			awaitBridge(t, bridge)
			resume(t, bridge, "sensor", false).publish("hall/temperature", "21.5")
			subscriber.expect("21.5")
			expectBridged(t, s, "21.5")
		})
		t.Run(version+"/both", func(t *testing.T) { testBridgeInBothDirections(t, version) })
	}
}

// A bridge deletes a message whose PUBACK or PUBREC has a reason code, so a full stream must not send one.
func TestMosquittoBridgeOutwaitsAFullStream(t *testing.T) {
	for _, version := range []string{"mqttv311", "mqttv50"} {
		for _, qos := range []byte{1, 2} {
			t.Run(fmt.Sprint(version, "/qos", qos), func(t *testing.T) { testBridgeWithAFullStream(t, version, qos) })
		}
	}
}

func testBridgeWithAFullStream(t *testing.T, version string, qos byte) {
	h := newHost(t)
	s := &mqttSite{mqtt: harness.FreeAddr(t), rocketMQ: h.RocketMQ}
	enableMQTT(t, h.Config, s.mqtt)
	config, err := os.ReadFile(h.Config)
	must(t, err)
	limit := func(messages int) {
		must(t, os.WriteFile(h.Config, fmt.Appendf(nil, "%s  streams: [{name: default, max_messages: %d}]\n", config, messages), 0o600))
	}
	limit(10)
	harness.Launch(t, "sidecar", h.Config).Ready(h.answers)
	// mosquitto 2.0.11 sends its state message outside its window, but counts the PUBACK as a free slot. If that
	// arrives while the window is in use, a later message overtakes those in the bridge's queue.
	bridge := startBridge(t, s.mqtt, version, fmt.Sprint("hall/# out ", qos), "notifications_local_only true")
	awaitBridge(t, bridge)

	sensor := resume(t, bridge, "sensor", false)
	var want []string
	for id := uint16(1); id <= 40; id++ {
		want = append(want, fmt.Sprint("reading-", id))
		sensor.send(publication("hall/temperature", want[id-1], 2, id))
		expectAck[*packets.PubrecPacket](sensor, id)
		sensor.sendAck(packets.Pubrel, id)
		expectAck[*packets.PubcompPacket](sensor, id)
	}
	must(t, harness.Eventually(func(ctx context.Context) error {
		status, err := h.Get(ctx, "/v1/status")
		if !bytes.Contains(status, []byte("stream-full")) {
			return cmp.Or(err, errors.New("the stream is not full"))
		}
		return nil
	}))
	limit(100)
	must(t, h.command(t, harness.Binary(), "reload", "-c", h.Config).Run())
	expectSame(t, consume(t, s.rocketMQ, len(want)), want...)
}

func testBridgeInBothDirections(t *testing.T, version string) {
	s := startSingleSite(t)
	office := resume(t, s.mqtt, "office", false)
	retained := publication("hall/door", "retained", 1, 1)
	retained.Retain = true
	office.send(retained)
	expectAck[*packets.PubackPacket](office, 1)

	bridge := startBridge(t, s.mqtt, version, "# both 2")
	hall, remote := resume(t, bridge, "hall", false), resume(t, s.mqtt, "remote", false)
	hall.subscribe("hall/#", 0)
	hall.expect("retained") // the bridge has subscribed
	remote.subscribe("hall/#", 0)
	remote.expect("retained")

	sensor := resume(t, bridge, "sensor", false)
	sensor.send(publication("hall/door", "up", 2, 1))
	expectAck[*packets.PubrecPacket](sensor, 1)
	sensor.sendAck(packets.Pubrel, 1)
	hall.expect("up")
	remote.expect("up")
	office.send(publication("hall/door", "down", 2, 2))
	hall.expect("down") // an echo of "up" would come first
	expectBridged(t, s, "retained", "up", "down")
}
