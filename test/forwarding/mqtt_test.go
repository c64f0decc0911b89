package forwarding

import (
	"bufio"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/mqtt"
)

// An mqttCluster is one server with mosquitto's default Receive Maximum. Under 3.1.1 it announces no limit, and
// closes the connection at an oversized message.
type mqttCluster struct {
	refuser
	name, version string
	qos           int
	server        *mqtttest.Server
}

func startMQTT(version string) startCluster {
	return func(t *testing.T, network *memnet.Network, name, _ string) cluster {
		qos := 1
		if name == "west" && version != "3.1.1" {
			qos = 2
		}
		limits := packets.Properties{ReceiveMaximum: new(uint16(20)), MaximumPacketSize: new(uint32(maxBody))}
		c := &mqttCluster{name: name, version: version, qos: qos}
		c.server = mqtttest.Start(t, network, mqtttest.Config{Limits: limits, Judge: c.verdict})
		return c
	}
}

func (c *mqttCluster) verdict(m mqtttest.Message) mqtttest.Verdict {
	refused := c.judge(m.Payload)
	if refused == nil {
		return mqtttest.Verdict{}
	}
	return mqtttest.Verdict{Code: byte(refused.code), Close: refused.code == 0}
}

func (c *mqttCluster) settings(host string) object {
	return object{"kind": "mqtt", "url": "mqtt://" + strings.Replace(c.server.Address(), linkHost, host, 1), "mqtt_version": c.version, "qos": c.qos}
}

func (c *mqttCluster) newSender(l *link) (forward.Sender, error) {
	return mqtt.New(mqtt.Options{URL: "mqtt://" + c.server.Address(), Version: c.version, QoS: c.qos, Network: l})
}

func (c *mqttCluster) stored() (records []record) {
	for _, m := range c.server.Messages() {
		records = append(records, record{m.Topic, c.name, m.Stored, m.Payload})
	}
	return records
}

func (c *mqttCluster) crashDuring(_ *rand.Rand, work func(), downtime time.Duration) {
	work()
	c.server.Stop()
	time.Sleep(downtime)
	c.server.Restart()
}

func (c *mqttCluster) backUp(*rand.Rand) func() { panic("MQTT cannot show a loss") }

// degrade refuses some messages for a quota, and stores the later ones. Under 3.1.1 it can only close the connection,
// and does so once for a message: closing at each attempt is how a server denies one.
func (c *mqttCluster) degrade(rng *rand.Rand) func() {
	own := rand.New(rand.NewPCG(rng.Uint64(), 0))
	oneIn, refusal := pick(rng, 1, 3, 30), mqtttest.Verdict{Code: packets.PubackQuotaExceeded, Close: c.version == "3.1.1" || rng.IntN(3) == 0}
	if c.version == "3.1.1" {
		refusal.Code = 0
	}
	closedAt := map[string]bool{}
	c.server.Configure(func(config *mqtttest.Config) {
		config.Judge = func(m mqtttest.Message) mqtttest.Verdict {
			v := c.verdict(m)
			if own.IntN(oneIn) == 0 && !closedAt[string(m.Payload)] {
				c.noteTransient(int(refusal.Code), m.Payload)
				v, closedAt[string(m.Payload)] = refusal, c.version == "3.1.1"
			}
			return v
		}
	})
	return func() { c.server.Configure(func(config *mqtttest.Config) { config.Judge = c.verdict }) }
}

func readMQTTFrame(in *bufio.Reader) ([]byte, bool, error) {
	first, _ := in.ReadByte() // the next read repeats the error
	length, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, false, err
	}
	body := make([]byte, length)
	_, err = io.ReadFull(in, body)
	kind := first >> 4
	return append(binary.AppendUvarint([]byte{first}, length), body...), kind >= packets.PUBACK && kind <= packets.PUBCOMP, err
}
