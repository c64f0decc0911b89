package routestatus

import (
	"io"
	"maps"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// WriteMetrics writes the series of upstreams, routes, dead letters, gaps and losses in Prometheus's text format.
func (r *Report) WriteMetrics(w io.Writer) error {
	if err := exposition.Write(w, r.Collect); err != nil {
		return err
	}
	return r.WriteLaneMetrics(w)
}

// Collect writes the series of WriteMetrics, except those for each topic.
func (r *Report) Collect(s metrics.Series) {
	series{s}.gaps(r)
	if r.Forwards() {
		series{s}.forwarding(r)
	}
}

// series has a method for each part of a report.
type series struct{ metrics.Series }

func (s series) with(label, value string) series { return series{s.With(label, value)} }

func (s series) forwarding(r *Report) {
	s.deadLetters(r)
	s.undelivered(r.Remaining())
	for _, u := range r.Upstreams {
		s.with("upstream", u.Name).upstream(u)
	}
	s.Count("unrouted_topics", int64(r.Unrouted.Count-r.Unrouted.Local), "Topics with messages that no route forwards and no consumer reads, except local topics.")
	for _, st := range r.Streams {
		s.with("stream", st.Name).losses(st)
	}
}

func secondsOrNever(d *time.Duration) float64 {
	if d == nil {
		return math.Inf(1)
	}
	return d.Seconds()
}

func (s series) gaps(r *Report) {
	s.Count("gap_records_total", r.Gaps.Records, "Gap records, which describe lost messages, since the store was created.")
	s.Count("gap_records_waiting", int64(r.Gaps.Waiting), "Gap records that are not in their topic yet.")
}

func (s series) upstream(u Upstream) {
	for _, state := range lanes.States() {
		s.with("state", string(state)).Flag("upstream_state", state == u.State, "1 for the upstream's current state, 0 for the others.")
	}
	for step, n := range u.Healings {
		s.with("step", step).Count("upstream_healings_total", n, "Recovery steps taken for a stalled upstream.")
	}
	if !u.LastAccepted.IsZero() {
		s.Count("upstream_last_acknowledged_timestamp_seconds", u.LastAccepted.Unix(), "When the upstream last acknowledged a message, by this host's clock.")
	}
	s.Put("upstream_drain_seconds", secondsOrNever(u.Drain), "Estimated time until all its routes have caught up; +Inf while they do not.")
	s.Count("upstream_rate_limit_bytes_per_second", u.RateLimit, "Current rate limit; 0 means none.")
	s.Count("upstream_budget_bytes", u.DailyBudget, "Current daily budget; 0 means none.")
	s.Count("upstream_budget_used_bytes", u.UsedToday, "Used bytes of today's budget.")
	s.Put("upstream_sent_bytes_total", float64(u.Sender.WireBytes), "Bytes sent over the network, after compression.")
	s.Put("upstream_resent_messages_total", float64(u.Sender.Resent), "Messages sent again because the first outcome was unknown.")
	s.Put("upstream_duplicate_messages_total", float64(u.Sender.Duplicates), "Messages that the upstream recognised as duplicates.")
	s.Put("upstream_uncertain_messages_total", float64(u.Sender.Uncertain), "Messages that the upstream may have stored twice.")
	s.Count("upstream_lost_messages", u.Forgotten(), "Messages that the upstream acknowledged and then lost, in the ranges that the sidecar remembers.")
	var unresolved int64
	for _, r := range u.Sender.Ranges {
		if r.Unresolved {
			unresolved += r.Messages()
		}
	}
	s.Count("upstream_unresolved_messages", unresolved, "Messages that the upstream may have lost, and that were neither sent again nor dismissed.")
	s.Count("lane_sent_messages_total", u.Sent, "Messages sent to the upstream, counting every attempt.")
	s.Count("lane_forwarded_messages_total", u.Forwarded, "Messages that the upstream has acknowledged.")
	s.Count("lane_parked_messages_total", u.Parked, "Messages that the upstream rejected permanently, and that became dead letters.")
	s.Count("lane_held_messages_total", u.Held, "Messages blocked by a dead letter with the same ordering key.")
	s.Count("lane_filtered_messages_total", u.Filtered, "Messages skipped by a route's filter, or because they came from this upstream.")
	s.Count("lane_superseded_messages_total", u.Superseded, "Messages skipped for a newer value of their key.")
	s.Count("lane_expired_messages_total", u.Expired, "Messages not sent to an MQTT server because their Message Expiry Interval was over.")
	s.Count("lane_failures_total", u.Failures, "Attempts that the upstream did not accept completely.")
}

// causes have a series from the start: Prometheus sees no increase in a counter's first sample.
var causes = []streams.Cause{streams.Overflowed, streams.TooOld, streams.StoreFull, streams.Expired, streams.Deleted,
	streams.Discarded, streams.Superseded, streams.Damaged, streams.DeadLetter, streams.UpstreamLost}

func (s series) losses(st streams.StreamStatus) {
	lost := map[streams.Cause]streams.Loss{}
	for _, cause := range causes {
		lost[cause] = streams.Loss{}
	}
	maps.Copy(lost, st.Lost)
	for cause, loss := range lost {
		by := s.with("cause", string(cause))
		by.Count("stream_dropped_messages_total", loss.Messages, "Messages dropped since the store was created.")
		by.Count("stream_dropped_arrived_messages_total", loss.Arrived, "Messages that were dropped while in flight, and still reached the upstream.")
		by.Count("stream_dropped_bytes_total", loss.Bytes, "Bytes dropped since the store was created.")
	}
}

func (s series) deadLetters(r *Report) {
	d := r.DeadLetters
	s.Count("dead_letter_bytes", d.Bytes, "Bytes of all dead letters.")
	s.Count("dead_letter_limit_bytes", d.MaxBytes, "Limit on the bytes of dead letters.")
	s.Count("dead_letter_limit_messages", int64(d.MaxMessages), "Limit on the number of dead letters.")
	s.Flag("dead_letter_full", d.Full, "1 while a route waits because the dead-letter store is full.")
	s.Count("dead_letter_damaged_files", int64(d.Damaged), "Files of dead letters that cannot be read.")
	for _, u := range d.Upstreams {
		of := s.with("upstream", u.Upstream)
		for state, n := range map[deadletters.State]int{deadletters.Refused: u.Refused, deadletters.Held: u.Held, deadletters.Replaying: u.Replaying} {
			of.with("state", string(state)).Count("dead_letter_messages", int64(n), "Dead letters by state: refused (rejected by the upstream), held (blocked by another) or replaying.")
		}
		of.Count("dead_letter_blocked_keys", int64(u.BlockedKeys), "Ordering keys that wait for an operator.")
		of.Count("dead_letter_replayed_messages_total", u.Replayed, "Dead letters that a replay delivered.")
		of.Count("dead_letter_dropped_messages_total", u.Dropped, "Dead letters that were dropped.")
	}
}
