package forwarding

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sluicemq/sluice/upstream/deadletters"
)

const (
	addedPrefix = "added" // of the names of upstreams that exist only until a roll-back
	sparePrefix = "spare" // of the names of failover clusters
)

var batchSizes = []int{5, 64, 1024}

// A step is a fault or an operator action. Each begins with messages in flight.
type step struct {
	name string
	run  func(*model, *rand.Rand)
}

var steps = []step{
	{"pause", func(m *model, rng *rand.Rand) { m.sleep(duration(rng)) }},
	{"drain", func(m *model, _ *rand.Rand) { m.drain() }},

	{"outage", func(m *model, rng *rand.Rand) { m.link.disconnect(m.faultEnd(rng)) }},
	{"black-hole", func(m *model, rng *rand.Rand) { m.link.block(m.faultEnd(rng), requests, responses) }},
	{"late-acks", func(m *model, rng *rand.Rand) { m.link.block(m.faultEnd(rng), responses) }},
	{"late-requests", func(m *model, rng *rand.Rand) { m.link.strand(m.faultEnd(rng)) }},
	{"repeated-acks", func(m *model, rng *rand.Rand) { m.link.echo(time.Now().Add(duration(rng))) }},

	{"degrade", (*model).degradeUpstream},
	{"upstream-crash", (*model).crashUpstream},
	{"restore", (*model).restoreUpstream},
	{"route", (*model).changeRoute},
	{"failover", (*model).failOver},

	{"restart", (*model).restartSidecar},
	{"power-cut", (*model).cutPower},
	{"reload", (*model).reloadSettings},
	{"rename", func(m *model, _ *rand.Rand) { m.config.upstream = m.newName("core"); m.reload() }},
	{"rename-restart", func(m *model, rng *rand.Rand) { m.config.upstream = m.newName("core"); m.restartWithConfig(rng) }},
	{"transfer", func(m *model, rng *rand.Rand) { m.config = m.orderTransfer(rng); m.reload() }},
	{"transfer-restart", func(m *model, rng *rand.Rand) { m.config = m.orderTransfer(rng); m.restartWithConfig(rng) }},
	{"roll-back", (*model).rollBack},
	{"more-queues", (*model).addQueues},
	{"replay", (*model).replay},
	{"dead-letters", (*model).handleDeadLetters},
}

// forgettingSteps void the guarantees of a volatile kind.
var forgettingSteps = []string{"route", "restart", "power-cut", "rename", "rename-restart", "transfer", "transfer-restart", "roll-back"}

// selectSteps returns the steps of a seed. The first seed has all, shuffled. Others have about half: after
// a crash or a transfer wide ranges are reported, which would hide the mistakes of other steps.
func selectSteps(k kind, seed uint64, rng *rand.Rand) []step {
	all := slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return s.name == "restore" && k.hidesLoss })
	if seed == 1 {
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	return append(steps[:1:1], slices.DeleteFunc(all, func(step) bool { return rng.IntN(2) == 0 })...) // never empty
}

// duration returns a time on either side of the sidecar's timeouts.
func duration(rng *rand.Rand) time.Duration {
	limit := pick(rng, time.Second, 5*time.Second, 25*time.Second, 90*time.Second)
	return time.Duration(rng.Int64N(int64(limit))).Truncate(time.Millisecond)
}

// faultEnd returns when a new fault of the link ends. Later steps overlap with it.
func (m *model) faultEnd(rng *rand.Rand) time.Time {
	end := time.Now().Add(duration(rng))
	m.t.Logf("\tuntil %s", clock(end))
	if end.After(m.faultsEnd) {
		m.faultsEnd = end
	}
	return end
}

// allowExceptions is for steps after which no kind of upstream can rule out duplicates or reordering.
// They must still be reported.
func (m *model) allowExceptions() { m.history.mayDuplicate, m.history.mayReorder = true, true }

// degradeUpstream fails requests transiently. A crash may follow before the server has recovered.
func (m *model) degradeUpstream(rng *rand.Rand) {
	repair := m.config.cluster.degrade(rng)
	if m.kind.acknowledgesUnflushed {
		m.history.mayLose = topics
	}
	m.traffic(rng)
	m.sleep(duration(rng))
	m.traffic(rng)
	repair()
	if rng.IntN(3) == 0 {
		m.config.cluster.crashDuring(rng, func() {}, time.Second)
	}
}

func (m *model) crashUpstream(rng *rand.Rand) {
	m.config.cluster.crashDuring(rng, func() { m.traffic(rng) }, duration(rng))
}

// restoreUpstream takes acknowledged messages from a server.
func (m *model) restoreUpstream(rng *rand.Rand) {
	m.allowExceptions()
	if m.config.shortRetention {
		m.history.mayLose = topics
	} else if m.history.mayLose == nil {
		m.history.mayLose = []string{metrics} // an overflow also removes the forwarded messages before it
	}
	restore := m.config.cluster.backUp(rng)
	m.traffic(rng)
	if rng.IntN(2) == 0 {
		m.drain()
	}
	m.sleep(duration(rng))
	m.t.Logf("\t%s restored, before message #%d", clock(time.Now()), len(m.history.sent))
	switch rng.IntN(4) {
	case 0:
		m.sidecar.stop()
		restore()
		m.sidecar.start()
	case 1:
		m.sidecar.cutPowerDuring(rng, func() {
			restore()
			m.traffic(rng)
		})
		m.sidecar.start()
	default:
		restore()
	}
	if db, ok := m.config.cluster.(*postgresCluster); ok && len(db.Rows()) == 0 { // the backup may lack the tables
		m.sleep(detectLossWithin + awaitsRestoreFor)
	}
	m.drain()
	m.sleep(detectLossWithin)
	m.drain()
}

// changeRoute moves queues between brokers, or else reaches the same server at another address.
func (m *model) changeRoute(rng *rand.Rand) {
	if c, ok := m.config.cluster.(routedCluster); ok {
		m.allowExceptions()
		c.changeRoute(rng)
		return
	}
	m.config.host = fmt.Sprint("127.0.0.", 1+rng.IntN(100))
	m.reload()
}

func (m *model) failOver(rng *rand.Rand) {
	m.allowExceptions()
	spare := m.startCluster(m.newName(sparePrefix), localHost, rng)
	m.clusters = append(m.clusters, spare)
	m.failOverTo(spare, rng, func() { m.link.block(m.faultEnd(rng), pick(rng, requests, responses)) })
}

// failOverTo configures a failover upstream for the time of one fault of the link.
func (m *model) failOverTo(spare cluster, rng *rand.Rand, fault func()) {
	m.config.spare = spare
	m.reload()
	m.traffic(rng)
	fault()
	for range 3 {
		m.traffic(rng)
		m.sleep(duration(rng) / 3)
	}
	m.drain()
	m.config.spare = nil
	m.reload()
}

func (m *model) restartSidecar(rng *rand.Rand) {
	m.sidecar.stop()
	time.Sleep(duration(rng))
	m.sidecar.start()
}

func (m *model) cutPower(rng *rand.Rand) {
	m.sidecar.cutPowerDuring(rng, func() { m.traffic(rng) })
	time.Sleep(duration(rng))
	m.sidecar.start()
}

// reload applies m.config without a health window.
func (m *model) reload() {
	m.sidecar.writeConfig(m.config)
	must(m.t, m.sidecar.control("POST /v1/reload", object{"window": 0}, nil))
}

// reloadSettings changes a key that applies in place, and often one that needs a new connection.
func (m *model) reloadSettings(rng *rand.Rand) {
	m.config.batchMessages, m.config.timeout = pick(rng, batchSizes...), pick(rng, "5s", "10s")
	m.reload()
}

// restartWithConfig applies m.config at a start: after a clean shutdown, or after a power cut during
// its reload.
func (m *model) restartWithConfig(rng *rand.Rand) {
	m.sidecar.writeConfig(m.config)
	if rng.IntN(2) == 0 {
		m.sidecar.stop()
	} else {
		m.t.Log("\twith a power cut during the reload")
		m.sidecar.cutPowerDuring(rng, m.reload)
	}
	m.sidecar.start()
}

// orderTransfer orders a transfer to a new name at either cluster, and returns the configuration
// that completes it.
func (m *model) orderTransfer(rng *rand.Rand) config {
	next := m.config
	next.upstream, next.cluster = m.newName("core"), pick(rng, m.clusters[:2]...)
	m.t.Logf("\tto %s, at another cluster: %t", next.upstream, next.cluster != m.config.cluster)
	if next.cluster != m.config.cluster {
		m.allowExceptions()
	}
	must(m.t, m.sidecar.control("POST /v1/upstreams/transfer", object{"upstream": m.config.upstream, "to": next.upstream}, nil))
	m.traffic(rng)
	return next
}

// rollBack reloads a change together with a mistake, and sends messages until the sidecar undoes both.
func (m *model) rollBack(rng *rand.Rand) {
	bad := m.config
	change := pick(rng, "wrong address", "added upstream", "rename", "transfer")
	m.t.Logf("\tof: %s", change)
	switch change {
	case "wrong address":
		bad.host = unreachableHost
	case "added upstream":
		bad.added = m.newName(addedPrefix)
	case "rename":
		bad.upstream = m.newName("core")
	case "transfer":
		bad = m.orderTransfer(rng)
	}
	bad.canaryHost = unreachableHost
	m.sidecar.writeConfig(bad)
	var result struct {
		Failed string `json:"failed"`
	}
	done := make(chan error, 1)
	go func() { done <- m.sidecar.control("POST /v1/reload", object{"window": 3 * time.Second}, &result) }()
	for pause := 50 * time.Millisecond; len(done) == 0; pause += pause / 2 {
		m.produce(rng)
		m.sleep(pause)
	}
	if must(m.t, <-done); result.Failed == "" {
		m.t.Fatal("a reload that made the canary unreachable was not rolled back")
	}
	m.sidecar.writeConfig(m.config)
}

// addQueues gives a local topic more queues, which moves keys between them.
func (m *model) addQueues(rng *rand.Rand) {
	topic, queues := pick(rng, topics...), int32(5+len(m.history.sent)/1000)
	m.t.Logf("\t%s gets %d", topic, queues)
	must(m.t, createTopic(m.t, m.network, rocketMQInput, topic, queues, readWrite))
}

// replay sends the messages of the last seconds again.
func (m *model) replay(rng *rand.Rand) {
	m.allowExceptions()
	since := time.Now().Add(-duration(rng))
	m.t.Logf("\tsince %s", clock(since))
	must(m.t, m.sidecar.control("POST /v1/upstreams/replay", object{"upstream": m.config.upstream, "since": since}, nil))
}

// handleDeadLetters drops the dead letters, or replays them to be rejected again.
func (m *model) handleDeadLetters(rng *rand.Rand) {
	var handled []deadletters.Letter
	must(m.t, m.sidecar.control("POST /v1/dlq/"+pick(rng, "drop", "replay"), object{}, &handled))
	m.history.handled = append(m.history.handled, handled...)
}
