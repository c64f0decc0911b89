//go:build system

package scale

import (
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == workerCommand {
		log.Fatal(serveFleetWorker())
	}
	run := harness.Main
	if binary := os.Getenv("SCALE_BINARY"); binary != "" { // such as an earlier release
		harness.UseBinary(binary)
		run = (*testing.M).Run
	}
	code := run(m)
	if testing.Verbose() {
		results.print()
	}
	os.Exit(code)
}

// results are the lines of the table at the end, one a figure.
var results table

type table struct {
	mu    sync.Mutex
	lines []string
}

// note puts a figure into the table.
func note(t *testing.T, what, aim, format string, args ...any) {
	t.Helper()
	measured := fmt.Sprintf(format, args...)
	t.Logf("%s: %s", what, measured)
	results.mu.Lock()
	defer results.mu.Unlock()
	results.lines = append(results.lines, fmt.Sprintf("| %s | %s | %s |", what, measured, aim))
}

func (r *table) print() {
	if len(r.lines) > 0 {
		fmt.Printf("\n| | measured | aim |\n|---|---|---|\n%s\n\n", strings.Join(r.lines, "\n"))
	}
}

// spread is the median of some times, and the range.
func spread(times []time.Duration) string {
	low, high := times[0], times[0]
	for _, d := range times {
		low, high = min(low, d), max(high, d)
	}
	return fmt.Sprintf("%s (%s–%s)", short(median(times)), short(low), short(high))
}

// short prints a time with two or three digits.
func short(d time.Duration) string {
	unit := time.Duration(1)
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit).String()
}

func mega(n int64) string { return fmt.Sprintf("%.0f MB", float64(n)/1e6) }
