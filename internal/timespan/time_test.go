package timespan

import (
	"testing"
	"time"
)

var testNow = time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("", 3600))

func TestParseTimeOrAge(t *testing.T) {
	for text, age := range map[string]time.Duration{
		"0": 0, "90m": 90 * time.Minute, "3d": 72 * time.Hour, "2 days": 48 * time.Hour,
		"2026-03-02T10:00:00Z": time.Hour, "2026-03-02T10:00Z": time.Hour, "2026-03-02 12:00:00+02:00": time.Hour,
		"2026-03-02 11:30": 30 * time.Minute, "2026-03-02T11:59:59.5": 500 * time.Millisecond,
		"2026-03-02": 12 * time.Hour, " 2026-03-02 ": 12 * time.Hour, "2026-03-03": -12 * time.Hour,
	} {
		if got, ok := ParseTimeOrAge(text, testNow); !ok || testNow.Sub(got) != age {
			t.Errorf("%q: %s, %t; want an age of %s", text, got, ok, age)
		}
	}
	for _, text := range []string{"", "15", "-1h", "yesterday", "2026-13-01", "02/03/2026", "2026-03-02 25:00"} {
		if got, ok := ParseTimeOrAge(text, testNow); ok {
			t.Errorf("%q: %s, want a refusal", text, got)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	f.Add("2026-03-02 11:30")
	f.Add("2026-03-02T10:00:00.5+02:00")
	f.Fuzz(func(t *testing.T, text string) {
		parsed, ok := ParseTime(text, time.UTC)
		if utc := parsed.UTC(); ok && utc.Year() >= 0 && utc.Year() <= 9999 {
			if again, ok := ParseTime(utc.Format(time.RFC3339Nano), time.UTC); !ok || !again.Equal(parsed) {
				t.Errorf("%q: %s, and %s after formatting", text, parsed, again)
			}
		}
	})
}
