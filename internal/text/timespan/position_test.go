package timespan

import (
	"testing"
	"time"
)

var testNow = time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("", 3600))

func TestParsePosition(t *testing.T) {
	for text, want := range map[string]Position{
		"first": {Kind: First}, "earliest": {Kind: First}, "last": {Kind: Last}, " LATEST\r": {Kind: Last},
		"0": {Kind: AtOffset}, "1042": {Kind: AtOffset, Offset: 1042},
	} {
		if got, err := ParsePosition(text, testNow); got != want || err != nil {
			t.Errorf("%q: %+v, %v; want %+v", text, got, err, want)
		}
	}
	for age, texts := range map[time.Duration][]string{
		0:              {"0s", "-0s", "0d"},
		48 * time.Hour: {"2d", "-2d", "2 days", "2 days ago", "1d24h", "-48H"},
		time.Hour: {"1h", "-1h", "60 min", "2026-03-02T10:00:00Z", "2026-03-02t10:00z", "2026-03-02 12:00:00+02:00", "2026-03-02 10:00 UTC",
			"2026-03-02 12:00:00 +0200", "2026-03-02T12:00+02", "2026-03-02T04:30-05:30", "2026-03-02 11:00", "2026/3/2\u00a0 11:00"},
		3 * time.Hour:                {"2026-03-02 9:00"},
		500 * time.Millisecond:       {"2026-03-02T11:59:59.5", "2026-03-02T11:59:59,500000000+01:00"},
		12 * time.Hour:               {"2026-03-02", " 2026-03-02 "},
		-12 * time.Hour:              {"2026-03-03"},
		testNow.Sub(time.Unix(0, 0)): {"1960-01-01", "99999d", "0001-01-01T00:00:00Z"},
	} {
		for _, text := range texts {
			if got, err := ParsePosition(text, testNow); err != nil || got.Kind != AtTime || testNow.Sub(got.Time) != age {
				t.Errorf("%q: %+v, %v; want an age of %s", text, got, err, age)
			}
		}
	}
	for _, text := range []string{
		"", "-5", "+5", "--2h", "--2d", "2M", "yesterday", "99999999999999999999", "2026-13-01", "2026-02-30", "02/03/2026", "26-03-02",
		"2026-03-02 25:00", "2026-03-02 9:00 PM", "2026-03-02 09:00 CET", "2026-03-02T09:00+25:00", "09:00",
	} {
		if got, err := ParsePosition(text, testNow); err == nil {
			t.Errorf("%q: %+v, want an error", text, got)
		}
	}
}

func FuzzParsePosition(f *testing.F) {
	for _, text := range []string{"latest", "7", "-1d12h", "100000d", "2026-03-02 11:30", "2026-03-02T10:00:00.5+02:00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := ParsePosition(text, testNow)
		if err == nil && (p.Offset < 0 || p.UnixMilli() < 0) {
			t.Errorf("%q: %+v is out of range", text, p)
		}
		if want, invalid := time.Parse(time.RFC3339, text); invalid == nil && want.Unix() >= 0 && (err != nil || !p.Time.Equal(want)) {
			t.Errorf("%q: %+v, %v; want %s", text, p, err, want)
		}
		if age, invalid := Parse(text); invalid == nil && age > 0 && age < 50*365*24*time.Hour && (err != nil || testNow.Sub(p.Time) != age) {
			t.Errorf("%q: %+v, %v; want an age of %s", text, p, err, age)
		}
	})
}
