package timespan

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A Kind says how a Position names its place.
type Kind int

// The kinds of Position.
const (
	First    Kind = iota // the oldest stored message
	Last                 // after the newest message
	AtTime               // the first message stored at or after a time
	AtOffset             // an offset in a queue
)

// A Position is a place in a sequence of messages.
type Position struct {
	Kind   Kind
	Time   time.Time // of AtTime; never before 1970, because brokers read a negative time as Last
	Offset int64     // of AtOffset
}

// UnixMilli returns the earliest store time of the messages from p on. It is 0 for an offset.
func (p Position) UnixMilli() int64 {
	switch p.Kind {
	case Last:
		return math.MaxInt64
	case AtTime:
		return p.Time.UnixMilli()
	}
	return 0
}

// PositionHelp describes the grammar of ParsePosition to users.
const PositionHelp = `first (or earliest) is the oldest stored message, and last (or latest) is the end. TIME is an age (2h, -2h, 1d12h),
RFC 3339 (2026-03-01T08:00:00Z), a local time ("2026-03-01 09:00"), or a date, which means its local midnight.`

var (
	errPosition = errors.New("want first, last, an age such as 2h, a date such as 2026-03-01, or a time such as 2026-03-01T08:00:00Z")

	// timePattern matches a date, an optional time of day, and its optional zone, in upper case.
	timePattern = regexp.MustCompile(`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:[T ](\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)? ?(?:(Z|UTC|GMT)|([-+]\d\d)(?::?(\d\d))?)?)?$`)
)

// ParsePosition reads the forms in PositionHelp, and a number as an offset. An age counts back from now, and a time
// without a zone is in the zone of now. It rejects dates that begin with the day or the month, which are ambiguous.
func ParsePosition(text string, now time.Time) (Position, error) {
	text = strings.Join(strings.Fields(text), " ")
	switch strings.ToLower(text) {
	case "first", "earliest":
		return Position{Kind: First}, nil
	case "last", "latest":
		return Position{Kind: Last}, nil
	}
	if offset, err := strconv.ParseUint(text, 10, 63); err == nil {
		return Position{Kind: AtOffset, Offset: int64(offset)}, nil
	}
	t, ok := parseAge(text, now)
	if !ok {
		var err error
		if t, err = parseTime(text, now.Location()); err != nil {
			return Position{}, err
		}
	}
	if t.Unix() < 0 {
		t = time.Unix(0, 0)
	}
	return Position{Kind: AtTime, Time: t}, nil
}

func parseAge(text string, now time.Time) (time.Time, bool) {
	text = strings.TrimPrefix(strings.TrimSuffix(text, " ago"), "-")
	if digits, ok := strings.CutSuffix(text, "d"); ok { // 99999d is a way to say first, and too long for Parse
		if days, err := strconv.ParseInt(digits, 10, 32); err == nil {
			return time.Unix(now.Unix()-days*24*60*60, int64(now.Nanosecond())), days >= 0
		}
	}
	age, err := Parse(text)
	return now.Add(-age), err == nil && age >= 0
}

func parseTime(text string, local *time.Location) (time.Time, error) {
	m := timePattern.FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return time.Time{}, errPosition
	}
	layout, value := "2006-1-2 15:04:05", fmt.Sprintf("%s-%s-%s %s%s", m[1], m[2], m[3], cmp.Or(m[4], "00:00"), cmp.Or(m[5], ":00"))
	if utc, hours, minutes := m[6], m[7], m[8]; utc != "" {
		local = time.UTC
	} else if hours != "" {
		layout, value = layout+"-0700", value+hours+cmp.Or(minutes, "00")
	}
	t, err := time.ParseInLocation(layout, value, local)
	if err != nil {
		return t, errors.New("there is no such date or time; write the year, the month and the day in this order, and hours from 0 to 23")
	}
	return t, nil
}
