//go:build conformance

package conformance

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// A report collects the results of classes that run in parallel.
type report struct {
	mu                      sync.Mutex
	classes, tests, retries int
	notes                   []string
}

var junitSummary = regexp.MustCompile(`\nOK \((\d+) test`)

// pass records a class that JUnit reported as OK. A class without enabled tests is not counted.
func (r *report) pass(class string, out []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var tests int
	if match := junitSummary.FindSubmatch(out); match != nil {
		tests, _ = strconv.Atoi(string(match[1])) // digits only
	}
	if tests == 0 {
		r.notes = append(r.notes, fmt.Sprintf("IGNORED %s: Apache has disabled its tests\n", class))
		return
	}
	r.classes++
	r.tests += tests
}

// retry records a failed attempt that another will follow.
func (r *report) retry(class string, attempt int, err error, out []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retries++
	r.notes = append(r.notes, fmt.Sprintf("RETRY %s: attempt %d failed: %v\n%s", class, attempt, err, failures(out)))
}

func (r *report) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.Sort(r.notes)
	return fmt.Sprintf("%sconformance: %d tests in %d classes passed; retries: %d\n", strings.Join(r.notes, ""), r.tests, r.classes, r.retries)
}
