// Package brokerstats has the statistics that a broker reports for status and metrics. It bounds those that
// are kept per topic or group: the Top largest are named, and the rest are summed.
package brokerstats

import (
	"cmp"
	"slices"
	"time"
)

// Top is the number of topics or groups that a Ranking names.
const Top = 100

// Other is the label of the sum of all topics or groups that are not named. No name can contain parentheses.
const Other = "(other)"

// Buckets are the upper bounds of the latency histograms.
var Buckets = []time.Duration{
	100 * time.Microsecond, 200 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2 * time.Millisecond,
	5 * time.Millisecond, 10 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond,
	200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second,
}

// Detail selects the parts of a Reading whose cost grows with the number of topics or groups.
type Detail int

// The details, which can be combined.
const (
	Lag     Detail = 1 << iota // lag, consumers and dead letters
	Ages                       // with Lag: the age of the lag, which reads the log
	Traffic                    // messages by topic and group, including unacknowledged ones
)

// Totals describe a whole broker. Counts are since its start or its last role change.
type Totals struct {
	MessagesIn   int64 `json:"messages_in"`
	BytesIn      int64 `json:"bytes_in"`
	MessagesOut  int64 `json:"messages_out"`
	BytesOut     int64 `json:"bytes_out"`
	Rejected     int64 `json:"rejected"` // sends that failed
	Repeated     int64 `json:"repeated"` // messages that were sent again and not stored again
	Denied       int64 `json:"denied"`   // requests without credentials or permission
	Connections  int   `json:"connections"`
	Topics       int   `json:"topics"`
	Groups       int   `json:"groups"`
	Lag          int64 `json:"lag"`          // unconsumed messages, summed over groups
	DeadLetters  int64 `json:"dead_letters"` // summed over groups
	Delayed      int64 `json:"delayed"`
	HalfMessages int   `json:"half_messages"`

	// The parts of Topics and Groups that lists leave out. They are counted only with the detail Lag.
	SystemTopics int `json:"system_topics,omitempty"`
	SystemGroups int `json:"system_groups,omitempty"`
}

// A Reading is a broker's statistics at one moment.
type Reading struct {
	Totals
	Send, Pull Histogram

	GroupLag, GroupDeadLetters Ranking
	GroupUnacknowledged        Ranking
	Consumers                  map[string]int           // of the groups that GroupLag names
	LagAge                     map[string]time.Duration // of the same groups

	TopicMessagesIn, TopicBytesIn, TopicMessagesOut, GroupMessagesOut Ranking // counters
}

// A Histogram counts durations.
type Histogram struct {
	Count   uint64
	Seconds float64            // their sum
	Buckets map[float64]uint64 // cumulative counts by upper bound in seconds
}

// A Ranking has the values of at most Top names, and the sum of the rest.
type Ranking struct {
	Top   []Named
	Other int64
}

// Named is the value of a topic or group.
type Named struct {
	Name  string
	Value int64
}

// Rank returns the largest values. Equal values are ordered by name, so that a ranking is stable.
func Rank(values map[string]int64) Ranking {
	all := make([]Named, 0, len(values))
	for name, value := range values {
		all = append(all, Named{name, value})
	}
	slices.SortFunc(all, func(a, b Named) int { return cmp.Or(cmp.Compare(b.Value, a.Value), cmp.Compare(a.Name, b.Name)) })
	top := min(len(all), Top)
	return Ranking{Top: slices.Clone(all[:top]), Other: Ranking{Top: all[top:]}.Sum()}
}

// Sum returns the sum of all values.
func (r Ranking) Sum() int64 {
	sum := r.Other
	for _, n := range r.Top {
		sum += n.Value
	}
	return sum
}
