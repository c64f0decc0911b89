package simulate

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A Limit is what makes a stream refuse or drop messages.
type Limit string

// The limits, by the keys that set them.
const (
	MaxBytes    Limit = "max_bytes"
	MaxMessages Limit = "max_messages"
	MaxAge      Limit = "max_age"
	TTL         Limit = "ttl"
	StoreFull   Limit = "store"
)

// A Prediction is what a scenario comes to.
type Prediction struct {
	Offline    time.Duration  `json:"offline_ns"`
	Streams    []Outcome      `json:"streams"` // in the order of the flows
	StoreBytes int64          `json:"store_bytes"`
	HeldBytes  int64          `json:"held_bytes"` // at the end of the outage
	Drain      *time.Duration `json:"drain_ns"`   // from then on; nil: not within Horizon
	Flash      Flash          `json:"flash"`
	// DailyLinkBytes is what a day without an outage takes, by upstream. Predict leaves it to its caller.
	DailyLinkBytes map[string]int64 `json:"daily_link_bytes,omitempty"`
	// MeasuredLinks names the upstreams whose DailyLinkBytes are measured. All other results are estimates.
	MeasuredLinks []string `json:"measured_links,omitempty"`
}

// An Outcome is what becomes of one stream. Counts are of messages, at the end of the outage.
type Outcome struct {
	Stream      string             `json:"stream"`
	WhenFull    streams.Overflow   `json:"when_full"`
	Rate        float64            `json:"rate"`
	RecordBytes int64              `json:"record_bytes"`
	Upstreams   []string           `json:"upstreams"`
	Unsent      map[string]float64 `json:"unsent,omitempty"` // see Flow

	FullAfter   *time.Duration `json:"full_after_ns"` // nil: it lasts
	Limit       Limit          `json:"limit,omitempty"`
	Held        int64          `json:"held"`
	HeldBytes   int64          `json:"held_bytes"`
	NeededBytes int64          `json:"needed_bytes"` // to hold everything
	Refused     int64          `json:"refused"`
	Dropped     int64          `json:"dropped"`

	Drain     *time.Duration `json:"drain_ns"`   // as in Prediction
	LostLater int64          `json:"lost_later"` // refused or dropped while draining
}

// Flash is the bytes that are written during the outage, in whole pages and without what the
// file system and the device add.
type Flash struct {
	Records int64 `json:"records"`
	Flushes int64 `json:"flushes"` // pages that are written again
	Copies  int64 `json:"copies"`  // of held messages, to make room
	Other   int64 `json:"other"`   // zeros ahead of the log, queues, index, checkpoints, cursors
}

// Total is their sum.
func (f Flash) Total() int64 { return f.Records + f.Flushes + f.Copies + f.Other }

// Loses tells whether any message is refused or dropped, or the backlog never ends.
func (p *Prediction) Loses() bool {
	return p.Drain == nil || slices.ContainsFunc(p.Streams, func(o Outcome) bool { return o.Refused+o.Dropped+o.LostLater > 0 })
}

// String is the prediction for people, in lines.
func (p *Prediction) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Estimated after %s offline:\n\n", routestatus.Span(p.Offline))
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STREAM\tTRAFFIC\tFULL AFTER\tHOLDS\tNEEDS\tREFUSED\tDROPPED\tDRAINS IN")
	for _, o := range p.Streams {
		full, drain := "-", drainText(o.Drain)
		if o.FullAfter != nil {
			full = fmt.Sprintf("%s (%s)", routestatus.Span(*o.FullAfter), o.Limit)
		}
		if len(o.Upstreams) == 0 {
			drain = "not forwarded"
		} else if o.LostLater > 0 && p.Drain != nil {
			drain += fmt.Sprintf(", losing %d more", o.LostLater)
		}
		for _, name := range slices.Sorted(maps.Keys(o.Unsent)) {
			drain += fmt.Sprintf("; %s gets %.3g %% (measured)", name, 100*(1-o.Unsent[name]))
		}
		fmt.Fprintf(table, "%s\t%.6g/s of %s\t%s\t%s\t%s\t%d\t%d\t%s\n", o.Stream, o.Rate, units.Size(o.RecordBytes), full,
			units.Size(o.HeldBytes), units.Size(o.NeededBytes), o.Refused, o.Dropped, drain)
	}
	_ = table.Flush() // a Builder takes everything
	f := p.Flash
	of := " of"
	if p.HeldBytes > p.StoreBytes {
		of = ", compressed to fit"
	}
	fmt.Fprintf(&b, "\nstore     holds %s%s %s\n", units.Size(p.HeldBytes), of, units.Size(p.StoreBytes))
	fmt.Fprintf(&b, "draining  %s, while new messages keep coming\n", drainText(p.Drain))
	fmt.Fprintf(&b, "flash     %s, %s a day: messages %s, flushes %s, copies %s, other %s\n",
		units.Size(f.Total()), units.Size(round(float64(f.Total())*day.Seconds()/p.Offline.Seconds())),
		units.Size(f.Records), units.Size(f.Flushes), units.Size(f.Copies), units.Size(f.Other))
	for _, name := range slices.Sorted(maps.Keys(p.DailyLinkBytes)) {
		origin := "estimated"
		if slices.Contains(p.MeasuredLinks, name) {
			origin = "measured"
		}
		fmt.Fprintf(&b, "link      %s a day to %s, while it is online (%s)\n", units.Size(p.DailyLinkBytes[name]), name, origin)
	}
	return b.String()
}

func drainText(d *time.Duration) string {
	if d == nil {
		return "never"
	}
	return routestatus.Span(*d)
}
