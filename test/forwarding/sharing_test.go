package forwarding

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// cursorsGoWithin is how long a removed route keeps its cursors. A restart before that would leave an orphaned backlog.
const cursorsGoWithin = 11 * time.Minute

// sharingSteps reach one table under several names and addresses. None may repeat a row.
var sharingSteps = []step{
	{"second-address", (*model).failOverToSecondAddress},
	{"second-route", (*model).addSecondRoute},
	{"promotion", (*model).promoteReplica},
	{"replacement", (*model).replaceUpstream},
}

// TestSharedCursors mixes them with the faults after which PostgreSQL has no duplicates either.
func TestSharedCursors(t *testing.T) {
	fixture.Slow(t)
	faults := slices.DeleteFunc(slices.Clone(steps), func(s step) bool {
		return !slices.Contains(strings.Fields("outage black-hole late-acks late-requests restart power-cut rename"), s.name)
	})
	for seed := *firstSeed; seed < *firstSeed+2**seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(uint64(seed), 0))
				m := newModel(t, kindNamed("postgres"), rng)
				m.sendsOversized, m.config.shortRetention = false, false
				m.sidecar.writeConfig(m.config)
				m.restartSidecar(rng)
				m.sendToAllKeys()
				for n := range 2 * len(sharingSteps) {
					for _, s := range []step{pick(rng, faults...), sharingSteps[(seed+n)%len(sharingSteps)]} {
						t.Logf("%s from message #%d: %s", clock(time.Now()), len(m.history.sent), s.name)
						m.traffic(rng)
						s.run(m, rng)
					}
				}
				m.finish(rng)
			})
		})
	}
}

// sendToAllKeys moves the cursor of each queue's main track past the messages that have overtaken it.
func (m *model) sendToAllKeys() {
	m.drain()
	m.sleep(10 * time.Second) // for the end of splits
	for _, topic := range topics {
		var batch []*sent
		for key := range keysPerTopic {
			batch = append(batch, &sent{topic: topic, key: fmt.Sprint("key-", key), size: 40})
		}
		m.post(batch)
	}
	m.drain()
}

func (m *model) failOverToSecondAddress(rng *rand.Rand) {
	m.failOverTo(m.config.cluster, rng, func() {
		pick(rng, m.link.strand, func(end time.Time) { m.link.block(end, responses) })(m.faultEnd(rng))
	})
}

func (m *model) addSecondRoute(rng *rand.Rand) {
	m.config.twin = m.newName("twin")
	m.reload()
	m.link.block(m.faultEnd(rng), pick(rng, requests, responses))
	for range 5 {
		m.traffic(rng)
		m.sleep(duration(rng) / 3)
	}
	m.drain()
	m.config.twin = ""
	m.reload()
	m.sleep(cursorsGoWithin)
}

// promoteReplica lets a failover upstream take over that lacks the last rows, also those of idle queues.
func (m *model) promoteReplica(rng *rand.Rand) {
	m.history.mayReorder, m.history.mayLose = true, []string{metrics} // an overflow also removes the forwarded messages before it
	primary, _ := m.config.cluster.(*postgresCluster)
	replica, _ := m.startCluster(primary.name, linkHost, rng).(*postgresCluster)
	m.drain() // a real replica takes no rows before its promotion
	m.config.spare = replica
	m.reload()
	replicate := primary.Dump()
	m.traffic(rng)
	m.sleep(duration(rng))
	primary.Stop()
	replicate(replica.Server)
	m.clusters = []cluster{replica}
	m.produce(rng)
	m.drain()
	m.sleep(detectLossWithin)
	m.config.cluster = replica
	m.replaceUpstream(rng)
}

// replaceUpstream changes the name and the address at once, which is no rename.
func (m *model) replaceUpstream(rng *rand.Rand) {
	m.sendToAllKeys()
	m.config.upstream, m.config.host, m.config.spare = m.newName("core"), fmt.Sprint("127.0.1.", m.names), nil
	m.reload()
	m.traffic(rng)
	m.sleep(cursorsGoWithin)
	m.sendToAllKeys()
}

func TestFailoverUpstreamRecoversWithoutABatch(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 0))
		m := newModel(t, kindNamed("postgres"), rng)
		spare, _ := m.startCluster("spare", localHost, rng).(*postgresCluster)
		m.sendsOversized, m.config.spare = false, spare
		m.reload()
		spare.Stop()
		m.faultsEnd = time.Now().Add(time.Minute)
		m.link.disconnect(m.faultsEnd)
		m.traffic(rng)
		m.drain()
		spare.Restart()
		m.sleep(5 * time.Minute)
		if report := m.status(); len(report.Health) > 0 {
			t.Error(report.Problems)
		}
	})
}
