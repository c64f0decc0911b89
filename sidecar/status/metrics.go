package status

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sluicemq/sluice/sidecar/deadletters"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/lanes"
	"github.com/sluicemq/sluice/sidecar/streams"
)

// A collector is an unchecked one: its series come and go with what they describe.
type collector func(series)

func (collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(out chan<- prometheus.Metric) {
	c(series{out: out, known: map[string]*prometheus.Desc{}})
}

// collect writes all series of a report but those of its lanes.
func (r *Report) collect(s series) {
	s.process(r)
	s.spool(r.Spool)
	s.replication(r.Replication)
	if !r.forwards() {
		return
	}
	s.deadLetters(r)
	s.delayed(r.Delayed)
	s.doors(r)
	s.memory(r)
	for _, u := range r.Upstreams {
		s.with("upstream", u.Name).upstream(u)
	}
	for _, o := range r.Orphans {
		s.with("upstream", o.Upstream).with("topic", o.Topic).count("orphaned_messages", o.Backlog, "Messages kept for an upstream to which no lane leads any more.")
	}
	s.count("unrouted_topics", int64(r.Unrouted.Count-r.Unrouted.Local), "Topics with messages that no lane forwards and no consumer reads, local ones aside.")
	for _, st := range r.Streams {
		s.with("stream", st.Name).stream(st)
	}
	for _, d := range r.Downlinks {
		s.with("downlink", d.Name).downlink(d)
	}
}

// series writes metrics that have some labels in common.
type series struct {
	out            chan<- prometheus.Metric
	known          map[string]*prometheus.Desc
	labels, values []string
}

func (s series) with(label, value string) series {
	s.labels, s.values = append(slices.Clip(s.labels), label), append(slices.Clip(s.values), strings.ToValidUTF8(value, "?"))
	return s
}

// put writes a counter if the name ends in _total, else a gauge.
func (s series) put(name string, value float64, help string) {
	if s.known[name] == nil {
		s.known[name] = prometheus.NewDesc("sluice_"+name, help, s.labels, nil)
	}
	kind := prometheus.GaugeValue
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	s.out <- prometheus.MustNewConstMetric(s.known[name], kind, value, s.values...)
}

func (s series) count(name string, value int64, help string) { s.put(name, float64(value), help) }

func (s series) flag(name string, set bool, help string) {
	value := 0.0
	if set {
		value = 1
	}
	s.put(name, value, help)
}

func secondsOrNever(d *time.Duration) float64 {
	if d == nil {
		return math.Inf(1)
	}
	return d.Seconds()
}

func (s series) process(r *Report) {
	s.flag("progressing", r.Status != Stuck, "0 when the disk hangs or a part is wedged, else 1.")
	s.flag("ready", r.Status == OK || r.Status == Degraded, "1 while the sidecar is progressing and its spool takes messages.")
	s.count("accepted_messages_total", r.Accepted, "Messages stored for local producers.")
	s.count("refused_messages_total", r.Refused, "Messages that the store answered with an error.")
	s.count("gap_records_total", r.Gaps.Records, "Records of lost messages, since the store was made.")
	s.count("gap_records_waiting", int64(r.Gaps.Waiting), "Gap records that are not in their topic yet.")
}

func (s series) spool(st Spool) {
	s.flag("spool_writable", st.Writable, "1 when sends are accepted, 0 when they are refused.")
	s.count("spool_bytes", st.Bytes, "Bytes of the commit log's segments on disk.")
	s.count("spool_limit_bytes", st.MaxBytes, "The commit log's configured limit; 0 is none.")
	s.count("spool_unflushed_bytes", st.UnflushedBytes, "Bytes appended and not yet flushed.")
	s.count("spool_written_bytes_total", st.WrittenBytes, "Bytes written to files of the spool; divided by those appended, what a byte costs the flash.")
	s.count("spool_appended_bytes_total", st.AppendedBytes, "Bytes of messages appended to the spool.")
	s.count("spool_losses", st.Losses, "Ranges that damage took from the spool, as listed in losses.json.")
	s.count("spool_lost_bytes", st.LostBytes, "Bytes of the commit log that damage took.")
	s.count("spool_index_behind_bytes", st.IndexBehind, "Bytes of the log whose keys are not in the index yet.")
	s.put("spool_busy_seconds", st.Busy.Seconds(), "How long the write or flush under way has lasted.")
	s.count("disk_free_bytes", st.DiskFree, "Free bytes of the spool's file system; -1 is unknown.")
}

func (s series) upstream(u Upstream) {
	for _, state := range lanes.States() {
		s.with("state", string(state)).flag("upstream_state", state == u.State, "1 for the state that the link is in, 0 for the others.")
	}
	for step, n := range u.Healings {
		s.with("step", step).count("upstream_healings_total", n, "Steps taken against a stalled link.")
	}
	if !u.LastAccepted.IsZero() {
		s.count("upstream_last_acknowledged_timestamp_seconds", u.LastAccepted.Unix(), "When the upstream last acknowledged a message, by this host's clock.")
	}
	s.put("upstream_drain_seconds", secondsOrNever(u.Drain), "Estimated time until all its lanes have caught up; +Inf while they do not.")
	s.count("upstream_rate_limit_bytes_per_second", u.RateLimit, "The rate limit in force; 0 is none.")
	s.count("upstream_budget_bytes", u.DailyBudget, "The daily budget in force; 0 is none.")
	s.count("upstream_budget_used_bytes", u.UsedToday, "How much of the daily budget is used.")
	s.put("upstream_sent_bytes_total", float64(u.Sender.WireBytes), "Bytes given to the network, after compression.")
	s.put("upstream_resent_messages_total", float64(u.Sender.Resent), "Messages sent again because the first outcome was unknown.")
	s.put("upstream_duplicate_messages_total", float64(u.Sender.Duplicates), "Messages that the upstream itself recognised as doubles.")
	s.put("upstream_uncertain_messages_total", float64(u.Sender.Uncertain), "Messages that the upstream may hold twice.")
	s.count("upstream_lost_messages", u.Forgotten(), "Messages that the upstream acknowledged and no longer knows of, in the ranges that are remembered.")
	unresolved, _ := u.possiblyLost()
	s.count("upstream_unresolved_messages", unresolved, "Messages that the upstream may have lost, and that were neither sent again nor dismissed.")
	s.count("lane_sent_messages_total", u.Sent, "Messages sent to the upstream, each attempt counted.")
	s.count("lane_forwarded_messages_total", u.Forwarded, "Messages that the upstream has acknowledged.")
	s.count("lane_parked_messages_total", u.Parked, "Messages that the upstream refused for good and that became dead letters.")
	s.count("lane_held_messages_total", u.Held, "Messages put aside behind a dead letter with their key.")
	s.count("lane_filtered_messages_total", u.Filtered, "Messages that a lane's filter left out, or that had come from this upstream.")
	s.count("lane_superseded_messages_total", u.Superseded, "Messages left out because a newer value went first.")
	s.count("lane_failures_total", u.Failures, "Attempts that the upstream did not accept whole.")
}

// causes have a series from the start: Prometheus sees no increase in a counter's first sample.
var causes = []streams.Cause{streams.Overflowed, streams.TooOld, streams.StoreFull, streams.Expired, streams.Deleted,
	streams.Discarded, streams.Superseded, streams.Damaged, streams.DeadLetter, streams.UpstreamLost}

func (s series) stream(st streams.StreamStatus) {
	s.count("stream_messages", st.Messages, "Messages that the stream holds.")
	s.count("stream_bytes", st.Bytes, "Bytes that the stream holds.")
	s.count("stream_limit_messages", st.MaxMessages, "The stream's max_messages; 0 is none.")
	s.count("stream_limit_bytes", st.MaxBytes, "The stream's max_bytes.")
	s.put("stream_oldest_age_seconds", st.Oldest.Seconds(), "How long the stream has held its oldest message.")
	s.flag("stream_full", st.Full, "1 while the stream refuses messages or lets them wait.")
	s.count("stream_accepted_messages_total", st.Accepted, "Messages that the stream has taken.")
	s.count("stream_accepted_bytes_total", st.AcceptedBytes, "Bytes that the stream has taken.")
	s.count("stream_rejected_messages_total", st.Rejected, "Messages that the stream refused because it was full.")
	s.count("stream_unconfirmed_messages_total", st.Unconfirmed, "Messages that were stored but did not reach level upstream in time.")
	lost := map[streams.Cause]streams.Loss{}
	for _, cause := range causes {
		lost[cause] = streams.Loss{}
	}
	maps.Copy(lost, st.Lost)
	for cause, loss := range lost {
		by := s.with("cause", string(cause))
		by.count("stream_dropped_messages_total", loss.Messages, "Messages given up, since the store was made.")
		by.count("stream_dropped_arrived_messages_total", loss.Arrived, "Messages that were given up while under way, and arrived all the same.")
		by.count("stream_dropped_bytes_total", loss.Bytes, "Bytes given up, since the store was made.")
	}
}

func (s series) deadLetters(r *Report) {
	d := r.DeadLetters
	s.count("dead_letter_bytes", d.Bytes, "Bytes of all dead letters.")
	s.count("dead_letter_limit_bytes", d.MaxBytes, "How many bytes of dead letters there may be.")
	s.count("dead_letter_limit_messages", int64(d.MaxMessages), "How many dead letters there may be.")
	s.flag("dead_letter_full", d.Full, "1 while a lane waits for room among the dead letters.")
	s.count("dead_letter_damaged_files", int64(d.Damaged), "Files of dead letters that cannot be read.")
	for _, u := range d.Upstreams {
		of := s.with("upstream", u.Upstream)
		for state, n := range map[deadletters.State]int{deadletters.Refused: u.Refused, deadletters.Held: u.Held, deadletters.Replaying: u.Replaying} {
			of.with("state", string(state)).count("dead_letter_messages", int64(n), "Dead letters: refused, held or replaying.")
		}
		of.count("dead_letter_blocked_keys", int64(u.BlockedKeys), "Ordering keys that wait for an operator.")
		of.count("dead_letter_replayed_messages_total", u.Replayed, "Dead letters that were delivered after all.")
		of.count("dead_letter_dropped_messages_total", u.Dropped, "Dead letters that were given up.")
	}
}

func (s series) doors(r *Report) {
	for _, d := range r.Doors {
		at := s.with("door", d.Name)
		at.count("door_messages_total", d.Messages, "Messages that the door let through.")
		at.count("door_bytes_total", d.Bytes, "Bytes of the bodies that the door let through.")
		at.count("door_limited_messages_total", d.Limited, "Messages that a rate limit turned away.")
		at.count("door_denied_requests_total", d.Denied, "Requests without the credentials or the right.")
		if f := d.Figures; f != nil {
			at.count("door_sources", f.Sources, "Open connections, or files that are followed.")
			at.count("door_turned_away_connections_total", f.TurnedAway, "Connections that the door did not serve.")
			at.count("door_waiting_bytes", f.WaitingBytes, "Bytes that are not stored yet; at the MQTT door, not delivered yet.")
			for cause, n := range f.Dropped {
				at.with("cause", cause).count("door_dropped_total", n, "What the door could not store or deliver.")
			}
		}
	}
}

func (s series) memory(r *Report) {
	for _, u := range r.Memory {
		of := s.with("share", u.Share)
		of.count("memory_limit_bytes", u.Limit, "Size of this share of the memory budget.")
		of.count("memory_used_bytes", u.Used, "Bytes of the share that requests and connections hold.")
		of.count("memory_waiting_requests", int64(u.Waiting), "Requests that wait for memory now.")
		of.count("memory_waits_total", u.Waits, "Requests that have had to wait for memory.")
		of.count("memory_evictions_total", u.Evictions, "Connections closed because they stalled while others waited for their memory.")
	}
}

func (s series) downlink(d downlink.Status) {
	for _, state := range downlink.States() {
		s.with("state", string(state)).flag("downlink_state", state == d.State, "1 for the state that the downlink is in, 0 for the others.")
	}
	s.count("downlink_pending_messages", d.Pending, "Messages that waited upstream when it last answered.")
	s.count("downlink_stored_messages_total", d.Stored, "Messages stored in the local topic.")
	for cause, n := range map[string]int64{"expired": d.Expired, "looped": d.Looped, "refused": d.Refused, "missed": d.Missed} {
		s.with("cause", cause).count("downlink_skipped_messages_total", n, "Messages not stored: expired, looped, refused or missed.")
	}
}
