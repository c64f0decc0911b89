package forwarding

import (
	"math/rand/v2"
	"net/http"
	"time"
)

const (
	// outageSettlesWithin is the time in which the sidecar tries each queue in turn, and looks past its first message.
	outageSettlesWithin = 8 * time.Minute
	// maxOutageRequests bounds the requests in each later minute.
	maxOutageRequests = 15
)

// refusalSteps are only for the kinds that have refusals.
var refusalSteps = []step{
	{"refuse-all", (*model).refuseAll},
	{"refuse-at-random", (*model).refuseAtRandom},
}

// startCluster starts a cluster of the run's kind. If the kind has refusals, it refuses bad messages with one of them.
func (m *model) startCluster(name, host string, rng *rand.Rand) cluster {
	c := m.kind.start(m.t, m.network, name, host)
	if m.kind.refusals != nil {
		with := pick(rng, m.kind.refusals...)
		m.t.Logf("\t%s refuses bad messages with %s", name, with.name)
		c.(refusingCluster).refuseBad(with)
	}
	return c
}

// refuse has the server refuse one in so many requests.
func (m *model) refuse(oneIn int, rng *rand.Rand) (repair func()) {
	with := pick(rng, m.kind.refusals...)
	m.t.Logf("\tone in %d, with %s", oneIn, with.name)
	m.mayFilterGaps = m.mayFilterGaps || with.code == http.StatusBadRequest
	return m.config.cluster.(refusingCluster).refuseAny(with, oneIn, rng)
}

// refuseAll refuses every request for a while. A long outage must cost few requests.
func (m *model) refuseAll(rng *rand.Rand) {
	repair := m.refuse(1, rng)
	defer repair()
	m.traffic(rng)
	m.sleep(duration(rng))
	m.traffic(rng)
	if rng.IntN(2) == 0 {
		return
	}
	m.sleep(time.Until(m.faultsEnd))
	m.sleep(outageSettlesWithin)
	const minutes = 2
	requests := m.config.cluster.(refusingCluster).requestsDuring(minutes * time.Minute)
	m.t.Logf("\t%d requests in %d minutes", requests, minutes)
	if requests > minutes*maxOutageRequests {
		m.t.Errorf("the outage costs %d requests a minute, want at most %d", requests/minutes, maxOutageRequests)
	}
}

// refuseAtRandom refuses up to half of the requests for a while.
func (m *model) refuseAtRandom(rng *rand.Rand) {
	repair := m.refuse(pick(rng, 2, 2, 3, 10, 50), rng)
	defer repair()
	for range 3 {
		m.traffic(rng)
		m.sleep(duration(rng))
	}
}
