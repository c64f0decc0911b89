package guides

import (
	"regexp"
	"strings"
	"testing"
)

// variable matches what differs between two runs: times, durations, sizes and message IDs.
var variable = regexp.MustCompile(`\b(\d+(\.\d+)?(ms|s|m|h))+\b|\b\d+(\.\d+)? [KMG]?i?B\b|\b[0-9A-F]{32}\b|\d{4}-\d\d-\d\d[ T]\d\d:\d\d[^\s"]*`)

// shows reports whether the step shows this output, apart from spacing and variable parts.
// A line of "..." stands for any number of lines, and "..." within a line for any text.
func (s step) shows(output string) bool {
	pattern := `\A`
	for line := range strings.Lines(normalize(s.output)) {
		if line == "...\n" {
			pattern += `(.*\n)*`
		} else {
			pattern += strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, `.*`)
		}
	}
	return regexp.MustCompile(pattern + `\z`).MatchString(normalize(output))
}

// normalize drops empty lines, reduces spaces and masks variable parts.
func normalize(text string) string {
	var b strings.Builder
	for line := range strings.Lines(variable.ReplaceAllString(text, "#")) {
		if words := strings.Fields(line); len(words) > 0 {
			b.WriteString(strings.Join(words, " ") + "\n")
		}
	}
	return b.String()
}

func TestShownOutputIsCompared(t *testing.T) {
	const shown = "Backlog  1000 (233 KiB), oldest 2s\n...\ncore  offline  ...\n"
	for _, c := range []struct {
		shown, output string
		want          bool
	}{
		{shown, "Backlog 1000 (1.2 MiB), oldest 1m5s\n\na\nb\ncore offline 7 8\n", true},
		{shown, "Backlog 1000 (233 KiB), oldest 0s\ncore offline 7\n", true},
		{shown, "Backlog 999 (233 KiB), oldest 2s\ncore offline 7\n", false},
		{shown, "Backlog 1000 (233 KiB), oldest 2s\ncore online 7\n", false},
		{shown, "Backlog 1000 (233 KiB), oldest 2s\ncore offline 7\nmore\n", false},
		{`{"born":"2026-03-01T08:00:00Z","body":"a"}`, `{"born":"2026-03-02T09:00:00Z","body":"b"}`, false},
		{"", "unexpected\n", false},
	} {
		if got := (step{output: c.shown}).shows(c.output); got != c.want {
			t.Errorf("%q shows %q: %v, want %v", c.shown, c.output, got, c.want)
		}
	}
}
