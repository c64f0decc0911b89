// Command cireport summarizes a run of .ci/run: each stage's time and number of tests, the slowest tests and, last, the
// output of whatever failed, with a digest.
//
//	cireport DIR
//
// DIR/stages has the line "NAME EXIT_STATUS WALL USER SYSTEM" for each stage, in seconds, and DIR/NAME.log its output.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"slices"
	"strings"
)

const (
	module  = "github.com/sluicemq/sluice/"
	slowest = 20
)

type stage struct {
	name               string
	status             int
	wall, user, system float64
	results
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: cireport DIR")
	}
	stages, err := readStages(os.DirFS(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Print(report(stages))
}

func readStages(dir fs.FS) ([]stage, error) {
	list, err := fs.ReadFile(dir, "stages")
	if err != nil {
		return nil, err
	}
	var stages []stage
	for line := range strings.Lines(string(list)) {
		var s stage
		if _, err := fmt.Sscan(line, &s.name, &s.status, &s.wall, &s.user, &s.system); err != nil {
			return nil, fmt.Errorf("cannot read the stage %q: %w", line, err)
		}
		file, err := dir.Open(s.name + ".log")
		if err != nil {
			return nil, err
		}
		s.results, err = readLog(file)
		if err := errors.Join(err, file.Close()); err != nil {
			return nil, err
		}
		stages = append(stages, s)
	}
	return stages, nil
}

func report(stages []stage) string {
	var b strings.Builder
	var total results
	var cpu float64
	fmt.Fprintf(&b, "\n%-16s %7s %7s %7s %7s %7s\n", "stage", "wall s", "CPU s", "passed", "failed", "skipped")
	for _, s := range stages {
		fmt.Fprintf(&b, "%-16s %7.0f %7.0f %7d %7d %7d\n", s.name, s.wall, s.user+s.system, s.passed, s.failed, s.skipped)
		cpu += s.user + s.system
		total.passed += s.passed
		total.failed += s.failed
		total.skipped += s.skipped
		for _, t := range s.timings {
			t.test += " (" + s.name + ")"
			total.timings = append(total.timings, t)
		}
	}
	fmt.Fprintf(&b, "%-16s %7s %7.0f %7d %7d %7d\n", "all", "", cpu, total.passed, total.failed, total.skipped) // stages overlap
	b.WriteString("\nslowest tests\n")
	slices.SortStableFunc(total.timings, func(x, y timing) int { return cmp.Compare(y.seconds, x.seconds) })
	for _, t := range total.timings[:min(slowest, len(total.timings))] {
		fmt.Fprintf(&b, "%5.0f s  %s %s\n", t.seconds, strings.TrimPrefix(t.pkg, module), t.test)
	}
	fmt.Fprintf(&b, "\n%d passed, %d failed, %d skipped\n", total.passed, total.failed, total.skipped)
	for _, s := range stages {
		if s.status != 0 {
			fmt.Fprintf(&b, "\n== %s failed with status %d\n%s", s.name, s.status, s.failure)
			if causes := digest(s.failure); causes != "" {
				fmt.Fprintf(&b, "\n== %s in short\n%s", s.name, causes)
			}
		}
	}
	return b.String()
}
