package forwarding

import (
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

var (
	seeds     = flag.Int("seeds", 2, "number of seeds to run for each kind of upstream")
	firstSeed = flag.Int("first-seed", 1, "the first of those seeds; with 1, the regression seeds run too")
	stepCount = flag.Int("steps", 30, "steps per seed; the kinds with refusals take a third")
	without   = flag.String("without", "", "leave out these steps, given by name or number and separated by commas; the others stay the same")
	showLog   = flag.Bool("log", false, "show the logs of the sidecar and the brokers")
)

// detectLossWithin is how long an idle sidecar may take to notice that its upstream was restored.
const detectLossWithin = 65 * time.Second

func TestMain(m *testing.M) {
	// The shared zstd codecs create channels on first use, which must not belong to a bubble.
	packed, err := cargo.Compress(nil, cargo.Zstd, []byte("x"))
	if err == nil {
		_, err = cargo.Decompress(nil, cargo.Zstd, packed, 1)
	}
	if err != nil {
		panic(err)
	}
	m.Run()
}

// regressionSeeds have each shown a defect. A change to the list of steps gives them other steps.
var regressionSeeds = map[string][]int{
	"sluice":           {1027, 1031, 86014},
	"kafka":            {86, 94, 102, 137, 1035, 88574},
	"kafka-switching":  {29, 88557, 88678, 88690, 90052, 90115, 91112, 92060},
	"kafka-idempotent": {91048, 94140},
	"postgres":         {200071, 200147, 200198, 510118},
	"apache":           {4023, 86017, 87090, 87112},
	"jetstream":        {88651},
	"jetstream-atomic": {4005, 4011, 20180, 88584},
	"mqtt311":          {1008, 7071, 58111},
	"webhook":          {20085},
	"webhook-lines":    {20102},
	"http-input":       {11, 1007, 88507, 88572, 200016, 200075},
	"refusing-mqtt5":   {167},
	"refusing-mqtt311": {85035, 91060, 99017},
	"refusing-webhook": {84007, 88044},

	"refusing-webhook-lines": {17, 97035, 98033},
	"refusing-unordered":     {30},
	"refusing-relayed":       {4, 510181},
}

func seedsOf(k kind) (list []int) {
	for i := range *seeds {
		list = append(list, *firstSeed+i)
	}
	if *firstSeed == 1 {
		list = append(list, regressionSeeds[k.name]...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func TestModel(t *testing.T) {
	fixture.Slow(t)
	for _, k := range slices.Concat(kinds, refusingKinds, roundKinds) {
		for _, seed := range seedsOf(k) {
			t.Run(fmt.Sprint(k.name, "/", seed), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) { runModel(t, k, uint64(seed)) })
			})
		}
	}
}

// A model is one run: a sidecar, clusters of one kind, and the history so far.
type model struct {
	t        *testing.T
	kind     kind
	network  *memnet.Network
	link     *link
	sidecar  sidecar
	clusters []cluster // the two behind the link, then those used for failover
	config   config    // in force
	history  history
	logged   rangeLog

	sendsOversized bool
	sendsBad       bool
	mayFilterGaps  bool      // an HTTP server may have rejected gap records as malformed, and those stay at the edge
	names          int       // upstream names used so far
	faultsEnd      time.Time // of the link
}

func runModel(t *testing.T, k kind, seed uint64) {
	// Each step has a generator of its own, so that leaving one out does not change the others.
	generator := func(step int) *rand.Rand {
		return rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(k.name)))<<32|uint64(step)))
	}
	m := newModel(t, k, generator(0))
	if seed%4 == 2 && !slices.Contains(regressionSeeds[k.name], int(seed)) { // a power cut then finds older cursors
		m.config.flushWindow = "1ms"
		m.sidecar.stop()
		m.sidecar.writeConfig(m.config)
		m.sidecar.start()
	}
	enabled := selectSteps(k, seed, generator(0))
	if k.refusals != nil { // about a third of the steps
		enabled = append(slices.Repeat(refusalSteps, 1+len(enabled)/6), enabled...)
	}
	skipped := strings.Split(*without, ",")
	count := *stepCount
	if k.refusals != nil { // their own steps are long
		count /= 3
	}
	for n := 1; n <= count; n++ {
		rng := generator(n)
		s := pick(rng, enabled...)
		if seed == 1 && k.refusals == nil { // covers every step
			s = enabled[(n-1)%len(enabled)]
		}
		if slices.Contains(skipped, s.name) || slices.Contains(skipped, fmt.Sprint(n)) {
			continue
		}
		t.Logf("%s step %d, from message #%d: %s", clock(time.Now()), n, len(m.history.sent), s.name)
		m.traffic(rng)
		if k.volatile && slices.Contains(forgettingSteps, s.name) {
			m.allowExceptions()
		}
		s.run(m, rng)
	}
	m.finish(generator(*stepCount + 1))
}

func newModel(t *testing.T, k kind, rng *rand.Rand) *model {
	m := &model{t: t, kind: k, network: memnet.New(), sendsOversized: rng.IntN(3) > 0, mayFilterGaps: k.bodiesOnly}
	m.history = history{ranges: map[forward.Range]bool{}, mayDuplicate: !k.deduplicates, mayReorder: !k.keepsOrder, unordered: k.unordered}
	m.clusters = []cluster{m.startCluster("east", linkHost, rng), m.startCluster("west", linkHost, rng)}
	m.sendsBad = k.refusals != nil && rng.IntN(4) > 0
	m.link = newLink(t, m.network, k, pick[time.Duration](rng, 1, 20, 100, 300)*time.Millisecond)
	m.config = config{
		upstream: m.newName("core"), cluster: m.clusters[0], host: linkHost, canary: startApache(t, m.network, "canary", localHost), canaryHost: localHost,
		batchMessages: pick(rng, batchSizes...), timeout: "10s", shortRetention: rng.IntN(4) == 0, unordered: k.unordered, relayed: k.relayed,
	}
	t.Logf("latency %v, batches of %d, short retention: %t", m.link.latency, m.config.batchMessages, m.config.shortRetention)
	m.sidecar = newSidecar(t, m.link)
	if k.refusals != nil {
		m.sidecar.log = &m.logged
	}
	m.sidecar.writeConfig(m.config)
	m.sidecar.start()
	return m
}

func (m *model) newName(prefix string) string {
	m.names++
	return fmt.Sprint(prefix, m.names)
}

// status reads the status and records its ranges.
func (m *model) status() *status.Report {
	var report status.Report
	must(m.t, m.sidecar.control("GET /v1/status", nil, &report))
	if m.sidecar.plug.pulled.Load() {
		return &report // an operator could not have read it
	}
	m.history.unresolved = nil
	for _, u := range report.Upstreams {
		for _, r := range u.Sender.Ranges {
			if r.Unresolved {
				m.history.unresolved = append(m.history.unresolved, r)
			}
			if r.At = (time.Time{}); !m.history.ranges[r] {
				m.history.ranges[r] = true
				m.t.Logf("\t%s %s reports %s [%d, %d): %s", clock(time.Now()), u.Name, r.Source.Key(), r.From, r.To, r.Cause)
			}
		}
	}
	return &report
}

// sleep lets time pass, and reads the status at the end.
func (m *model) sleep(d time.Duration) {
	time.Sleep(d)
	m.status()
}

// finish checks the invariant.
func (m *model) finish(rng *rand.Rand) {
	m.t.Logf("%s last messages, from #%d", clock(time.Now()), len(m.history.sent))
	m.traffic(rng)
	m.drain()
	m.sleep(5 * time.Second) // for requests whose sender has given up
	m.collect()
	h := &m.history
	v := h.check()
	m.t.Logf("%d sent, %d stored, %d gap records, %d dead letters, %d needless; %d duplicated, %d pairs reordered, %d lost",
		len(h.sent), len(h.stored), len(h.gaps), len(h.letters), v.needless, v.duplicated, v.reordered, v.lost)
	for violation, cases := range v.violations {
		m.t.Errorf("%s, %d times:\n%s", violation, len(cases), strings.Join(cases[:min(len(cases), 5)], "\n"))
	}

	// Without dead letters, only possible loss may fail the status check.
	must(m.t, m.sidecar.control("POST /v1/dlq/drop", object{}, nil))
	m.drain()
	m.reload() // nothing watches the file, which a rollback has left out of force
	// An idle upstream may not have been tried since the last fault or start.
	untried := func(p health.Problem) bool { return p.Kind == health.Starting || p.Code == "upstream-offline" }
	for began := time.Now(); slices.ContainsFunc(m.status().Health, untried) && time.Since(began) < 3*time.Minute; {
		time.Sleep(time.Second)
	}
	if report := m.status(); v.lost > 0 && report.Status == storestatus.OK {
		m.t.Errorf("the status is ok, although %d messages are lost", v.lost)
	}
	if len(h.mayLose) > 0 {
		must(m.t, m.sidecar.control("POST /v1/upstreams/dismiss", object{"upstream": m.config.upstream}, nil))
	}
	if report := m.status(); report.Status != storestatus.OK {
		m.t.Errorf("the status is %s after everything was forwarded or dismissed: %q", report.Status, report.Problems)
	}
}

// collect adds the dead letters and the contents of all clusters to the history.
func (m *model) collect() {
	h := &m.history
	m.logged.addTo(h)
	must(m.t, m.sidecar.control("POST /v1/dlq/list", object{}, &h.letters))
	for _, c := range m.clusters {
		if server, ok := c.(interface{ hasRefused(body string) bool }); ok {
			for _, s := range h.sent {
				s.unlucky = s.unlucky || server.hasRefused(s.body())
			}
		}
		for _, r := range c.stored() {
			if r.topic != streams.GapTopic {
				h.stored = append(h.stored, r)
				continue
			}
			var gap streams.Gap
			must(m.t, json.Unmarshal(r.body, &gap))
			h.gaps = append(h.gaps, gap)
		}
	}
	// An upstream can lose gap records too. If that is reported, the sidecar's own list counts.
	// So it does if a gap record has become a dead letter.
	parkedGap := slices.ContainsFunc(h.letters, func(l deadletters.Letter) bool { return l.Topic == streams.GapTopic })
	if m.mayFilterGaps || parkedGap || slices.ContainsFunc(h.unresolved, func(r forward.Range) bool { return r.Source.Topic == streams.GapTopic }) {
		var local streams.Gaps
		must(m.t, m.sidecar.control("GET /v1/gaps", nil, &local))
		m.t.Logf("the upstream may lack gap records; adding the sidecar's %d", len(local.Gaps))
		h.gaps = append(h.gaps, local.Gaps...)
	}
}

func clock(at time.Time) string { return at.UTC().Format("15:04:05.000") }

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
