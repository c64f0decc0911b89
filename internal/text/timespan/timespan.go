// Package timespan parses the durations and times that users type, in configuration files, flags and requests.
package timespan

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var unitName = regexp.MustCompile(` *[A-Za-z]+ *`)

// shortUnit returns Go's name for a unit of time. "M" stays invalid, because it may mean months.
func shortUnit(unit string) string {
	if unit = strings.TrimSpace(unit); unit == "M" {
		return unit
	}
	switch unit = strings.ToLower(unit); strings.TrimSuffix(unit, "s") {
	case "msec", "millisecond":
		return "ms"
	case "sec", "second", "min", "minute", "hr", "hour", "day":
		return unit[:1]
	}
	return unit
}

// Parse returns the duration in text, such as "90s", "1d12h" or "2 days". A day has 24 hours.
// A number needs its unit, except 0.
func Parse(text string) (time.Duration, error) {
	rest := unitName.ReplaceAllStringFunc(strings.TrimSpace(text), shortUnit)
	var days time.Duration
	if before, after, found := strings.Cut(rest, "d"); found {
		n, err := strconv.ParseUint(before, 10, 16)
		if err != nil {
			return 0, fmt.Errorf("%q is not a duration: want a number and a unit, such as 500ms, 30s, 72h or 3d", text)
		}
		days, rest = time.Duration(n)*24*time.Hour, cmp.Or(after, "0")
	}
	d, err := time.ParseDuration(rest)
	if err != nil || (days > 0 && d < 0) {
		return 0, fmt.Errorf("%q is not a duration: want a number and a unit, such as 500ms, 30s, 72h or 3d", text)
	}
	if d > math.MaxInt64-days {
		return 0, fmt.Errorf("%q is not a duration: out of range", text)
	}
	return days + d, nil
}
