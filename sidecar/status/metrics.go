package status

import (
	"io"

	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream/streams"
)

// WriteMetrics writes the report in Prometheus's text format.
func (r *Report) WriteMetrics(w io.Writer) error {
	if err := exposition.Write(w, func(s metrics.Series) { r.collect(series{s}) }); err != nil {
		return err
	}
	return r.WriteLaneMetrics(w)
}

// collect writes all series of a report but those for each topic.
func (r *Report) collect(s series) {
	s.process(r)
	storestatus.Collect(s.Series, "", r.Spool, r.Memory, r.Replication)
	r.Collect(s.Series)
	if !r.Forwards() {
		return
	}
	s.delayed(r.Delayed)
	s.doors(r)
	brokerstats.CollectDeadLetters(s.Series, brokerstats.Ranking(r.groupLetters))
	brokerstats.CollectUnacknowledged(s.Series, brokerstats.Rank(ask(r.unacknowledged)))
	for _, st := range r.Streams {
		s.with("stream", st.Name).stream(st)
	}
	for _, d := range r.Downlinks {
		s.with("downlink", d.Name).downlink(d)
	}
}

// series has a method for each part of a report.
type series struct{ metrics.Series }

func (s series) with(label, value string) series { return series{s.With(label, value)} }

func (s series) process(r *Report) {
	r.Health.Collect(s.Series)
	s.Count("accepted_messages_total", r.Accepted, "Messages stored for local producers.")
	s.Count("refused_messages_total", r.Refused, "Messages that the store rejected.")
	s.Count("repeated_messages_total", r.Repeated, "Messages that producers sent again, and that were not stored again.")
}

func (s series) stream(st streams.StreamStatus) {
	s.Count("stream_messages", st.Messages, "Messages retained in the stream.")
	s.Count("stream_bytes", st.Bytes, "Bytes retained in the stream.")
	s.Count("stream_limit_messages", st.MaxMessages, "The stream's max_messages; 0 means none.")
	s.Count("stream_limit_bytes", st.MaxBytes, "The stream's max_bytes, or else an estimate of what the store can hold.")
	s.Put("stream_oldest_age_seconds", st.Oldest.Seconds(), "Age of the stream's oldest message.")
	s.Flag("stream_full", st.Full, "1 while the stream rejects or blocks new messages.")
	s.Count("stream_accepted_messages_total", st.Accepted, "Messages that the stream accepted.")
	s.Count("stream_accepted_bytes_total", st.AcceptedBytes, "Bytes that the stream accepted.")
	s.Count("stream_rejected_messages_total", st.Rejected, "Messages that the stream rejected because it was full.")
	s.Count("stream_unchanged_messages_total", st.Unchanged, "Accepted messages that on_change kept local.")
	s.Count("stream_unconfirmed_messages_total", st.Unconfirmed, "Stored messages that did not reach the acknowledgement level upstream in time.")
}

func (s series) doors(r *Report) {
	for _, d := range r.Doors {
		at := s.with("door", d.Name)
		at.Count("door_messages_total", d.Messages, "Messages that the input admitted.")
		at.Count("door_bytes_total", d.Bytes, "Body bytes that the input admitted.")
		at.Count("door_limited_messages_total", d.Limited, "Messages rejected by a rate limit.")
		at.Count("door_denied_requests_total", d.Denied, "Requests rejected for missing credentials or permissions.")
		at.Count("door_rejected_total", d.Rejected, "Requests, messages and connections of producers that the input rejected permanently.")
		if f := d.Figures; f != nil {
			at.Count("door_sources", f.Sources, "Open connections, or followed files.")
			at.Count("door_turned_away_connections_total", f.TurnedAway, "Connections that the input rejected.")
			at.Count("door_waiting_bytes", f.WaitingBytes, "Bytes not yet stored; for MQTT, not yet delivered.")
			for cause, n := range f.Dropped {
				at.with("cause", cause).Count("door_dropped_total", n, "Messages that the input could not store or deliver.")
			}
		}
	}
}

func (s series) downlink(d downlink.Status) {
	for _, state := range downlink.States() {
		s.with("state", string(state)).Flag("downlink_state", state == d.State, "1 for the downlink's current state, 0 for the others.")
	}
	if d.Topics != nil {
		s.Count("downlink_topics", *d.Topics, "Upstream topics that match the downlink's pattern.")
	}
	s.Count("downlink_pending_messages", d.Pending, "Messages waiting upstream at its last response.")
	s.Count("downlink_stored_messages_total", d.Stored, "Messages stored in the local topic.")
	for cause, n := range map[string]int64{"expired": d.Expired, "looped": d.Looped, "refused": d.Refused, "missed": d.Missed} {
		s.with("cause", cause).Count("downlink_skipped_messages_total", n, "Messages not stored, by cause: expired, looped, refused (rejected) or missed.")
	}
}
