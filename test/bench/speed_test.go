//go:build interop

package bench

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"
)

var (
	speedLoads  = flag.String("loads", "", "loads of BenchmarkSpeed and BenchmarkReplication, separated by commas; empty: all")
	speedApache = flag.Bool("apache", true, "measure Apache's broker too, if Java and Maven are installed")
)

// Units of a result of BenchmarkSpeed.
const (
	rate    = "msg/s"
	cpuCost = "cpu-µs/msg"
	p50     = "p50-µs"
	p99     = "p99-µs"
)

// A series is one server under one load, with a result for each round.
type series struct{ load, server string }

// A speedRun collects the results of BenchmarkSpeed.
type speedRun struct {
	loads     []load
	results   map[series][]result
	baselines func(server string) []string // names the servers whose rates a server's is divided by
}

// BenchmarkSpeed measures sends, pulls and MQTT on loopback beside their baselines, and prints a table.
// The order of the servers is reversed in every second round.
func BenchmarkSpeed(b *testing.B) {
	if *rounds < 1 || *runMessages < 10_000 {
		b.Fatal("-rounds must be at least 1, and -messages at least 10000")
	}
	s := speedRun{loads: selectLoads(b, *speedLoads), results: make(map[series][]result), baselines: speedBaselines}
	servers := speedServers(b)
	for round := range *rounds {
		for _, server := range servers {
			b.Run(fmt.Sprintf("round-%d/%s", round+1, server.name), func(b *testing.B) { s.measure(b, server) })
		}
		slices.Reverse(servers)
	}
	s.print(b)
}

func speedBaselines(server string) []string {
	name, flush, _ := strings.Cut(server, "-")
	if name == "disk" {
		return nil
	}
	return []string{"null", "mosquitto", "apache-" + flush, "disk-" + flush}
}

// measure runs each load that the server supports: a warm-up, then the measured run.
func (s *speedRun) measure(b *testing.B, server speedServer) {
	b.ReportMetric(0, "ns/op")
	loads := slices.DeleteFunc(slices.Clone(s.loads), func(l load) bool { return l.run(server.kind) == nil })
	if len(loads) == 0 {
		return
	}
	running := server.start(b)
	for _, l := range loads {
		run, messages := l.run(server.kind), max(int(l.share*server.share*float64(*runMessages)), 100)
		l.warmUp(b, running, server.kind, messages)
		syscall.Sync() // so that no run pays for the dirty pages of the previous one
		cpu := running.cpuTime(b)
		r := run(b, running, messages)
		r[cpuCost] = float64(running.cpuTime(b)-cpu) / float64(time.Microsecond) / float64(messages)
		key := series{l.name, server.name}
		s.results[key] = append(s.results[key], r)
		b.ReportMetric(r[rate], l.name+"-"+rate)
	}
}

// print writes the medians of each series. A ratio is the median of the ratios within each round.
func (s *speedRun) print(b *testing.B) {
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	rows := []string{"load\tserver\tk msg/s\trange\tCPU µs/msg\tp50 µs\tp99 µs\tratios of the rate"}
	keys := slices.SortedFunc(maps.Keys(s.results), func(a, b series) int { return strings.Compare(a.server, b.server) })
	for _, l := range s.loads {
		for _, key := range keys {
			if key.load == l.name {
				rows = append(rows, s.row(key))
			}
		}
	}
	_, err := fmt.Fprintln(out, strings.Join(rows, "\n"))
	must(b, err)
	must(b, out.Flush())
}

func (s *speedRun) row(key series) string {
	results := s.results[key]
	rates := valuesOf(results, rate)
	row := fmt.Sprintf("%s\t%s\t%.1f\t%.0f-%.0f\t%.2f\t%.0f\t%.0f\t", key.load, key.server, median(rates)/1e3,
		slices.Min(rates)/1e3, slices.Max(rates)/1e3, median(valuesOf(results, cpuCost)), median(valuesOf(results, p50)), median(valuesOf(results, p99)))
	for _, baseline := range s.baselines(key.server) {
		ratios := valuesOf(s.results[series{key.load, baseline}], rate)
		if len(ratios) != len(rates) || baseline == key.server {
			continue
		}
		for round := range ratios {
			ratios[round] = rates[round] / ratios[round]
		}
		row += fmt.Sprintf("%.2f x %s  ", median(ratios), baseline)
	}
	return row
}
