//go:build interop

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/testing/testbin"
)

var (
	edgeRates   = flag.String("rates", "1,10,200", "readings a second in BenchmarkEdge")
	edgeTime    = flag.Duration("trickle", time.Minute, "how long BenchmarkEdge sends at each rate; a fifth of it above 50 a second")
	edgeTopics  = flag.Int("topics", 20, "topics that the readings of BenchmarkEdge take in turn")
	edgeBacklog = flag.Bool("offline", true, "whether BenchmarkEdge measures backlogs too")
)

// edgeKinds are the columns of the table. backlog may be nil.
var edgeKinds = []struct {
	name    string
	start   func(*site) gateway
	backlog func(*site) map[costRow]float64
}{
	{"Sluice", func(s *site) gateway { return s.enrolledEdge() }, (*site).fillStore},
	{"Sluice, `linger: 1s`", func(s *site) gateway { return s.enrolledEdge("--set=sidecar.upstreams.core.linger=1s") }, nil},
	{"Sluice, `ack: written` and `flush_window: 1s`", (*site).sparingEdge, nil},
	{"Sluice to JetStream", (*site).edgeToJetStream, nil},
	{"Sluice to JetStream, `wss://` and `linger: 1s`", (*site).lingeringEdgeToWebSocket, (*site).drainOverWebSocket},
	{"NATS leaf node", func(s *site) gateway { return s.leaf("2m") }, nil},
	{"NATS leaf node that flushes", func(s *site) gateway { return s.leaf("always") }, (*site).compressedLeafBacklog},
	{"mosquitto bridge", (*site).bridge, nil},
}

// BenchmarkEdge measures what a small reading costs a gateway in link bytes, CPU time, writes to flash and disk space.
func BenchmarkEdge(b *testing.B) {
	p, table := buildPrograms(b, testbin.NATSServer), costTable{}
	for text := range strings.SplitSeq(*edgeRates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil || rate < 1 || *edgeTopics < 1 {
			b.Fatal("-rates and -topics take positive whole numbers")
		}
		b.Run("rate-"+text, func(b *testing.B) { table.measureTrickle(b, p, rate) })
	}
	for column, kind := range edgeKinds {
		if kind.backlog != nil && *edgeBacklog {
			b.Run("backlog of "+kind.name, func(b *testing.B) {
				for row, value := range kind.backlog(newSite(b, p)) {
					table.set(row, column, value)
				}
			})
		}
	}
	fmt.Print(table)
}

// A trickle is one producer and its gateway.
type trickle struct {
	gateway
	site *site
	next func() string
	sent int
}

// measureTrickle runs all kinds at the same time, so that they meet the same machine. Their producers take turns.
func (t costTable) measureTrickle(b *testing.B, p programs, rate int) {
	interval := time.Second / time.Duration(rate)
	var all []*trickle
	for _, kind := range edgeKinds {
		s := newSite(b, p)
		all = append(all, &trickle{gateway: kind.start(s), site: s, next: sensor(interval)})
	}
	// With fewer, the one-time writes for a new queue would fall into some measurements.
	const warmUp = 24
	for range 2 {
		sendToAll(b, all, warmUp**edgeTopics, 0)
		awaitArrival(b, all)
		time.Sleep(2 * time.Second)
	}
	count := max(int(*edgeTime/interval), 1)
	if rate > 50 {
		count = max(count/5, 1)
	}
	var before []map[cost]float64
	for _, each := range all {
		before = append(before, each.costs())
	}
	began := time.Now()
	sendToAll(b, all, count, interval)
	if took := time.Since(began); took > time.Duration(count)*interval*11/10 {
		b.Errorf("a producer reached only %.1f readings a second, so the rows of this rate do not hold", float64(count)/took.Seconds())
	}
	time.Sleep(time.Second) // for the readings that linger
	for column, each := range all {
		for c, after := range each.costs() {
			t.set(costRow{c, rate}, column, (after-before[column][c])/float64(count))
		}
	}
	awaitArrival(b, all)
}

func (t *trickle) costs() map[cost]float64 {
	return map[cost]float64{
		linkCost: t.site.linkBytes(), processorCost: float64(t.cpuTime(t.site.b).Microseconds()), flashCost: t.site.writtenBytes(),
	}
}

func sendToAll(b *testing.B, all []*trickle, count int, interval time.Duration) {
	var producers errgroup.Group
	for i, t := range all {
		first := time.Now().Add(interval * time.Duration(i) / time.Duration(len(all)))
		producers.Go(func() error {
			for n := range count {
				time.Sleep(time.Until(first.Add(time.Duration(n) * interval)))
				if err := t.send(lineTopic(t.sent), t.next()); err != nil {
					return fmt.Errorf("%s: %w", edgeKinds[i].name, err)
				}
				t.sent++
			}
			return nil
		})
	}
	must(b, producers.Wait())
}

func awaitArrival(b *testing.B, all []*trickle) {
	for i, t := range all {
		await(b, "the readings of "+edgeKinds[i].name, func() bool { return t.arrived() >= t.sent })
	}
}

func lineTopic(n int) string { return fmt.Sprintf("line-%02d", n%*edgeTopics) }

// A cost is a quantity that is measured per reading.
type cost int

const (
	linkCost cost = iota
	processorCost
	flashCost
	spaceCost
	drainCost
)

// A costRow is a cost at a number of readings a second, which is 0 for a backlog.
type costRow struct {
	cost cost
	rate int
}

func (r costRow) String() string {
	name := [...]string{"Link bytes", "CPU µs", "Bytes written", "Disk bytes in a backlog", "Link bytes in a drain"}[r.cost]
	if r.rate == 0 {
		return name
	}
	return fmt.Sprintf("%s at %d/s", name, r.rate)
}

// A costTable has a cell for each of edgeKinds in a row.
type costTable map[costRow][]string

func (t costTable) set(row costRow, column int, value float64) {
	if t[row] == nil {
		t[row] = make([]string, len(edgeKinds))
	}
	t[row][column] = fmt.Sprintf("%.0f", value)
}

// String returns the table as Markdown.
func (t costTable) String() string {
	text := "\n| Per reading |"
	for _, kind := range edgeKinds {
		text += " " + kind.name + " |"
	}
	text += "\n|" + strings.Repeat("---|", 1+len(edgeKinds)) + "\n"
	order := func(a, b costRow) int { return cmp.Or(cmp.Compare(a.cost, b.cost), cmp.Compare(a.rate, b.rate)) }
	for _, row := range slices.SortedFunc(maps.Keys(t), order) {
		text += fmt.Sprintf("| %s | %s |\n", row, strings.Join(t[row], " | "))
	}
	return text + "\n"
}
