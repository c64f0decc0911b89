package main

import (
	"testing"
	"time"
)

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, ago := range map[string]time.Duration{
		"90m": 90 * time.Minute, "2d": 48 * time.Hour, "2026-03-02T10:00:00Z": time.Hour, "2026-03-02 11:30": 30 * time.Minute,
		"2026-03-02": 12 * time.Hour, "2026-03-02 11:59:59": time.Second,
		"": 0, "0s": 0, "-1h": 0, "soon": 0, "15": 0, "2026-03-03": 0,
	} {
		if got, err := parseSince(text, now); (err != nil) != (ago == 0) || err == nil && now.Sub(got) != ago {
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
}

func FuzzParseSince(f *testing.F) {
	f.Add("2h")
	f.Add("2026-03-01 08:00")
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parseSince(text, now); err == nil && got.After(now) {
			t.Errorf("%q is in the future: %s", text, got)
		}
	})
}
