package timespan

import (
	"strings"
	"time"
)

var timeLayouts = [...]string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}

// ParseTime reads an RFC 3339 time. A space may replace the T, and the seconds, the time of day and the zone
// may be missing. A time without a zone is in loc.
func ParseTime(text string, loc *time.Location) (time.Time, bool) {
	text = strings.Replace(strings.TrimSpace(text), " ", "T", 1)
	for _, layout := range timeLayouts {
		if t, err := time.ParseInLocation(layout, text, loc); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// ParseTimeOrAge reads a time in the zone of now, or a duration that counts back from now.
func ParseTimeOrAge(text string, now time.Time) (time.Time, bool) {
	if age, err := Parse(text); err == nil {
		return now.Add(-age), age >= 0
	}
	return ParseTime(text, now.Location())
}
