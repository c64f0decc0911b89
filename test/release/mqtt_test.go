//go:build release

package release

import (
	"maps"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/sluicemq/sluice/test/harness"
)

// TestMQTTUpgrade continues a persistent session and the retained messages of a released sidecar.
func TestMQTTUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(secondRelease), func(t *testing.T, released *version, how shutdown) {
		e := newOfflineEdge(t)
		e.start(released)
		display, sensor := connectMQTT(t, e.mqtt, "display", persistentSession), connectMQTT(t, e.mqtt, "sensor", cleanSession)
		display.wait(display.SubscribeMultiple(map[string]byte{"plant/#": 2, "office/#": 1}, nil))
		sensor.publish("plant/pump", 1, "acknowledged")
		display.expect("acknowledged").Ack()
		sensor.publish("plant/pump", 1, "in flight")
		inFlight := display.expect("in flight")
		display.wait(display.Unsubscribe("office/#")) // its response follows the save of the acknowledgement
		display.Disconnect(0)
		sensor.publish("plant/pump", 1, "queued at QoS 1")
		sensor.publish("plant/pump", 2, "queued at QoS 2")
		for _, m := range [][2]string{{"state/pump", "off"}, {"state/pump", "on"}, {"state/valve", "open"}, {"state/fan", "slow"}, {"state/fan", ""}} {
			sensor.wait(sensor.Publish(m[0], 1, true, m[1]))
		}
		how.stop(e.Child)

		e.start(current)
		sensor = connectMQTT(t, e.mqtt, "sensor", cleanSession)
		sensor.publish("office/door", 1, "unsubscribed")
		sensor.publish("plant/pump", 1, "queued after")
		if display = connectMQTT(t, e.mqtt, "display", persistentSession); !display.sessionPresent {
			t.Fatal("the persistent session is gone")
		}
		if again := display.expect("in flight"); !again.Duplicate() || again.MessageID() != inFlight.MessageID() {
			t.Errorf("the message in flight has packet id %d and DUP %t, want %d and true", again.MessageID(), again.Duplicate(), inFlight.MessageID())
		}
		display.expect("queued at QoS 1")
		if got := display.expect("queued at QoS 2").Qos(); got != 2 {
			t.Errorf("a message of QoS 2 arrived at QoS %d", got)
		}
		display.expect("queued after")

		sensor.wait(sensor.Subscribe("state/#", 1, nil))
		sensor.publish("state/end", 1, "not retained")
		retained := map[string]string{}
		for m := sensor.receive(); m.Retained(); m = sensor.receive() {
			retained[m.Topic()] += string(m.Payload())
		}
		if want := map[string]string{"state/pump": "on", "state/valve": "open"}; !maps.Equal(retained, want) {
			t.Errorf("the retained messages are %q, want %q", retained, want)
		}
		connect(t, e.rocketmq, admin).expect("mqtt", "acknowledged", "in flight", "queued at QoS 1", "queued at QoS 2",
			"off", "on", "open", "slow", "\x00", "unsubscribed", "queued after", "not retained")
	})
}

const cleanSession, persistentSession = true, false

// An mqttClient is one MQTT 3.1.1 connection. It acknowledges a message only when the test does.
type mqttClient struct {
	paho.Client
	t              *testing.T
	sessionPresent bool
	received       chan paho.Message
}

func connectMQTT(t *testing.T, address, id string, clean bool) *mqttClient {
	t.Helper()
	c := &mqttClient{t: t, received: make(chan paho.Message, 100)}
	c.Client = paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + address).SetClientID(id).SetProtocolVersion(4).
		SetCleanSession(clean).SetAutoReconnect(false).SetAutoAckDisabled(true).SetKeepAlive(0).SetConnectTimeout(harness.Patience).
		SetDefaultPublishHandler(func(_ paho.Client, m paho.Message) { c.received <- m }))
	token := c.Connect()
	c.wait(token)
	t.Cleanup(func() { c.Disconnect(0) })
	c.sessionPresent = token.(*paho.ConnectToken).SessionPresent()
	return c
}

func (c *mqttClient) wait(token paho.Token) {
	c.t.Helper()
	if !token.WaitTimeout(harness.Patience) {
		c.t.Fatal("timed out waiting for an MQTT response")
	}
	check(c.t, token.Error())
}

func (c *mqttClient) publish(topic string, qos byte, payload string) {
	c.t.Helper()
	c.wait(c.Publish(topic, qos, false, payload))
}

func (c *mqttClient) receive() paho.Message {
	c.t.Helper()
	select {
	case m := <-c.received:
		return m
	case <-bounded(c.t).Done():
		c.t.Fatal("timed out waiting for an MQTT message")
		return nil
	}
}

// expect returns the next message, which must have this payload.
func (c *mqttClient) expect(payload string) paho.Message {
	c.t.Helper()
	m := c.receive()
	if string(m.Payload()) != payload {
		c.t.Fatalf("received %q on %s, want %q", m.Payload(), m.Topic(), payload)
	}
	return m
}
