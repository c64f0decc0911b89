package main

import (
	"regexp"
	"strings"
)

const (
	digestLines = 12
	digestWidth = 300
)

var (
	// headline matches the first line of a test's message, of a panic and of a compiler's error.
	headline = regexp.MustCompile(`^(\s*\S+\.go:\d+:|panic: |fatal error: )`)
	// running matches a test in the list that follows the panic of a timeout.
	running = regexp.MustCompile(`^\t\t\S+ \([0-9hms]+\)$`)
	// access matches the line before each of the two stacks of a data race.
	access = regexp.MustCompile(`^(Previous )?([Aa]tomic )?([Rr]ead|[Ww]rite) at 0x`)
)

// digest returns the last lines of a failure's output that can name its cause. The output itself mostly ends with the logs of
// servers, which hide the cause from a reader who sees only the end.
func digest(failure string) string {
	var picked []string
	lines := strings.Split(failure, "\n")
	for i, line := range lines {
		switch {
		case access.MatchString(line):
			line = "data race: " + strings.Join(lines[i:min(i+3, len(lines))], " ")
		case running.MatchString(line):
			line = "still running: " + line
		case !headline.MatchString(line):
			continue
		}
		line = strings.Join(strings.Fields(line), " ")
		picked = append(picked, strings.ToValidUTF8(line[:min(len(line), digestWidth)], "")+"\n")
	}
	return strings.Join(picked[max(len(picked)-digestLines, 0):], "")
}
