package forwarding

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// refusalFaults return when the server accepts valid messages again.
var refusalFaults = []struct {
	name string
	run  func(*contract, refusingCluster, refusal)
}{
	{"all", func(c *contract, server refusingCluster, with refusal) {
		repair := server.refuseAny(with, 1, c.rng)
		c.produce(5)
		time.Sleep(blameWithin)
		repair()
	}},
	{"at-random", func(c *contract, server refusingCluster, with refusal) {
		repair := server.refuseAny(with, 2, c.rng)
		c.produce(10)
		time.Sleep(blameWithin)
		repair()
	}},
	{"some", func(c *contract, server refusingCluster, with refusal) {
		server.refuseBad(with)
		c.produce(3)
		c.produceBody(func() int { return badSize })
	}},
	{"last", func(c *contract, server refusingCluster, with refusal) {
		server.refuseBad(with)
		c.produceBody(func() int { return badSize })
		time.Sleep(blameWithin)
		c.locked(func() {
			for i, q := range c.queues {
				if len(q.rejected) > 0 {
					c.t.Errorf("queue %d has a rejected message, although no later one has got through", i)
				}
			}
		})
	}},
}

// TestContractOfRefusals requires that a message is rejected if and only if it keeps failing while later ones get through.
func TestContractOfRefusals(t *testing.T) {
	fixture.Slow(t)
	for _, k := range refusingKinds {
		for _, with := range k.refusals {
			for i, fault := range refusalFaults {
				t.Run(k.name+"/"+with.name+"/"+fault.name, func(t *testing.T) {
					natstest.Bubble(t, func(t *testing.T) {
						c := newContract(t, k, rand.New(rand.NewPCG(uint64(*seeds), uint64(i))))
						c.produce(1)
						c.drain()
						fault.run(c, c.cluster.(refusingCluster), with)
						c.produce(5)
						began := time.Now()
						c.drain()
						if time.Since(began) > blameWithin {
							t.Errorf("the later messages were held up for %v", time.Since(began))
						}
						c.check(contractFault{name: fault.name})
					})
				})
			}
		}
	}
}

// A message that a later one has overtaken is not at fault for an outage that begins afterwards.
func TestWitnessBeforeAnOutageBlamesNoMessage(t *testing.T) {
	fixture.Slow(t)
	const outage = packets.PubackUnspecifiedError
	for name, codes := range map[string][]byte{
		"after another code": {packets.PubackNotAuthorized, 0},
		"at a flaky server":  {outage, outage, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				m := newModel(t, kindNamed("mqtt5"), rand.New(rand.NewPCG(1, 1)))
				server := m.config.cluster.(*mqttCluster).server
				batch := []*sent{{topic: orders, key: "key-1", size: 40}}
				for range slices.Index(codes, 0) {
					batch = append(batch, &sent{topic: orders, key: "key-1", size: 40})
				}
				server.Configure(func(config *mqtttest.Config) {
					config.Judge = func(mqtttest.Message) mqtttest.Verdict {
						v := mqtttest.Verdict{Code: outage}
						if len(codes) > 0 {
							v.Code, codes = codes[0], codes[1:]
						}
						return v
					}
				})
				m.post(batch)
				m.sleep(2 * blameWithin)
				server.Configure(func(config *mqtttest.Config) { config.Judge = nil })
				m.drain()
				m.collect()
				violations := m.history.check().violations
				if len(violations) > 0 {
					t.Error(violations)
				}
			})
		})
	}
}

func TestOneFailureAfterADeadLetterBlamesNoMessage(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		m := newModel(t, kindNamed("mqtt5"), rand.New(rand.NewPCG(1, 1)))
		const flakySize = 100
		failures := 0
		m.config.cluster.(*mqttCluster).server.Configure(func(config *mqtttest.Config) {
			config.Judge = func(got mqtttest.Message) mqtttest.Verdict {
				if len(got.Payload) == flakySize && failures < 1 {
					failures++
				} else if !isBad(len(got.Payload)) {
					return mqtttest.Verdict{}
				}
				return mqtttest.Verdict{Code: packets.PubackNotAuthorized}
			}
		})
		for _, size := range []int{badSize, flakySize} {
			m.post([]*sent{{topic: orders, key: "key-1", size: size}, {topic: orders, key: "key-1", size: 40}})
			m.drain()
		}
		m.collect()
		violations := m.history.check().violations
		if len(violations) > 0 {
			t.Error(violations)
		}
	})
}
