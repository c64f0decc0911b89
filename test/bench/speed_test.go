//go:build interop

package bench

import (
	"cmp"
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
	speedLoads  = flag.String("loads", "", "loads of BenchmarkSpeed, BenchmarkReplication and BenchmarkGRPC, separated by commas; empty: the main ones")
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
	servers   []string // in the order of their first results
	results   map[series][]result
	baselines func(server string) []string // names the servers whose rates a server's is divided by
}

// BenchmarkSpeed measures sends and pulls on loopback beside the floor, or MQTT beside mosquitto, and prints tables.
// The order of the servers is reversed in every second round.
func BenchmarkSpeed(b *testing.B) {
	if *rounds < 1 || *runMessages < 10_000 {
		b.Fatal("-rounds must be at least 1, and -messages at least 10000")
	}
	s := speedRun{loads: selectLoads(b, cmp.Or(*speedLoads, "4x256-async,4x256,64x1,pull")), results: make(map[series][]result), baselines: speedBaselines}
	servers := speedServers(b, s.loads)
	for round := range *rounds {
		for _, server := range servers {
			b.Run(fmt.Sprintf("round-%d/%s/%s", round+1, server.name, server.flush), func(b *testing.B) { s.measure(b, server) })
		}
		slices.Reverse(servers)
	}
	s.print(b)
	for _, baseline := range speedBaselines("") {
		fmt.Print(s.markdown(baseline))
	}
}

func speedBaselines(string) []string { return []string{"floor", "mosquitto"} }

// measure runs each load that the server supports: a warm-up, then the measured run.
func (s *speedRun) measure(b *testing.B, server speedServer) {
	b.ReportMetric(0, "ns/op")
	loads := loadsWith(server.flush, s.loads)
	if len(loads) == 0 {
		return
	}
	running := server.start(b)
	for _, l := range loads {
		messages := l.messages(server.share)
		l.warmUp(b, &running, server.protocol, messages)
		syscall.Sync() // so that no run pays for the dirty pages of the previous one
		cpu := running.awaitIdle(b)
		r := l.run(server.protocol)(b, &running, messages)
		if l.kind == sends && l.flush == asyncFlush {
			time.Sleep(flushInterval)
		}
		r[cpuCost] = float64(running.awaitIdle(b)-cpu) / float64(time.Microsecond) / float64(messages)
		key := series{l.name, server.name}
		s.results[key] = append(s.results[key], r)
		b.ReportMetric(r[rate], l.name+"-"+rate)
	}
	if !slices.Contains(s.servers, server.name) {
		s.servers = append(s.servers, server.name)
	}
}

// ratio returns the median of the ratios to the baseline within each round, or 0 if a result is missing.
func (s *speedRun) ratio(key series, baseline, unit string) float64 {
	ratios, baselines := valuesOf(s.results[key], unit), valuesOf(s.results[series{key.load, baseline}], unit)
	if len(ratios) == 0 || len(ratios) != len(baselines) || baseline == key.server {
		return 0
	}
	for round := range ratios {
		ratios[round] /= baselines[round]
	}
	return median(ratios)
}

// print writes the medians of each series.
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
		if ratio := s.ratio(key, baseline, rate); ratio > 0 {
			row += fmt.Sprintf("%.2f x %s  ", ratio, baseline)
		}
	}
	return row
}

// markdown returns a table of the loads that the baseline was measured under, or "" if there are none.
func (s *speedRun) markdown(baseline string) string {
	loads := slices.DeleteFunc(slices.Clone(s.loads), func(l load) bool { return s.results[series{l.name, baseline}] == nil })
	if len(loads) == 0 {
		return ""
	}
	servers := slices.DeleteFunc(slices.Clone(s.servers), func(name string) bool { return s.results[series{loads[0].name, name}] == nil })
	table := "\n| Load |"
	for _, name := range servers {
		table += " " + strings.ToUpper(name[:1]) + name[1:] + " |"
	}
	table += "\n|---|" + strings.Repeat("---|", len(servers)) + "\n"
	for _, l := range loads {
		cells := []string{l.title}
		for _, server := range servers {
			cells = append(cells, s.cell(series{l.name, server}, baseline))
		}
		table += "| " + strings.Join(cells, " | ") + " |\n"
	}
	return table + "\n"
}

// cell returns the rate and the CPU time per message of a series, and in brackets both relative to the baseline.
func (s *speedRun) cell(key series, baseline string) string {
	results := s.results[key]
	if results == nil {
		return ""
	}
	cell := fmt.Sprintf("%s k, %s µs", figure(median(valuesOf(results, rate))/1e3), figure(median(valuesOf(results, cpuCost))))
	if ratio := s.ratio(key, baseline, rate); ratio > 0 {
		cell += fmt.Sprintf(" (%s %%, %s ×)", figure(100*ratio), figure(s.ratio(key, baseline, cpuCost)))
	}
	return cell
}

// figure formats a value with one decimal if it is below 10, and otherwise with none.
func figure(value float64) string {
	if value < 9.95 {
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.0f", value)
}
