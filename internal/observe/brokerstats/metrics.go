package brokerstats

import "github.com/sluicemq/sluice/internal/observe/metrics"

// Collect writes a reading as metrics.
func (r *Reading) Collect(s metrics.Series) {
	s.Count("messages_in_total", r.MessagesIn, "Messages stored for producers and edges.")
	s.Count("bytes_in_total", r.BytesIn, "Bytes of the records stored for producers and edges.")
	s.Count("messages_out_total", r.MessagesOut, "Messages delivered by pull or pop.")
	s.Count("bytes_out_total", r.BytesOut, "Bytes of the records delivered by pull or pop.")
	s.Count("rejected_sends_total", r.Rejected, "Sends that failed, for example because of an invalid message or a full disk.")
	s.Count("repeated_messages_total", r.Repeated, "Messages that producers sent again, and that were not stored again.")
	s.Count("denied_requests_total", r.Denied, "Requests rejected for missing credentials or permissions.")
	s.Count("connections", int64(r.Connections), "Open client connections.")
	s.Count("topics", int64(r.Topics), "Topics, including system, retry and dead-letter topics.")
	s.Count("groups", int64(r.Groups), "Consumer groups, including system groups.")
	s.Count("delayed_messages", r.Delayed, "Delayed messages and retries that wait for their due time; 0 on a slave.")
	s.Count("half_messages", int64(r.HalfMessages), "Messages of open transactions; 0 on a slave.")
	r.Send.collect(s, "send_duration_seconds", "Time from the arrival of a message until it is committed.")
	r.Pull.collect(s, "pull_duration_seconds", "Time that a pull takes to read the store, without long polling.")

	r.TopicMessagesIn.collect(s, "topic", "topic_messages_in_total", "Messages stored in the topic.")
	r.TopicBytesIn.collect(s, "topic", "topic_bytes_in_total", "Bytes of the records stored in the topic.")
	r.TopicMessagesOut.collect(s, "topic", "topic_messages_out_total", "Messages delivered from the topic, to all groups.")
	r.GroupMessagesOut.collect(s, "group", "group_messages_out_total", "Messages delivered to the group.")
	r.GroupLag.collect(s, "group", "group_lag_messages", "Stored messages after the group's committed offsets.")
	CollectDeadLetters(s, r.GroupDeadLetters)
	CollectUnacknowledged(s, r.GroupUnacknowledged)
	for group, n := range r.Consumers {
		s.With("group", group).Count("group_consumers", int64(n), "Connected consumers of the group.")
	}
	for group, age := range r.LagAge {
		s.With("group", group).Put("group_lag_age_seconds", age.Seconds(), "Age of the oldest unconsumed message in the group's 16 queues with the most lag.")
	}
}

// CollectDeadLetters writes the dead letters of a broker's or a sidecar's groups.
func CollectDeadLetters(s metrics.Series, groups Ranking) {
	groups.collect(s, "group", "group_dead_letter_messages", "Messages in the group's dead-letter topic, from the first that has not been redelivered.")
}

// CollectUnacknowledged writes the unacknowledged messages of a broker's or a sidecar's groups.
func CollectUnacknowledged(s metrics.Series, groups Ranking) {
	groups.collect(s, "group", "group_unacknowledged_messages", "Messages that the group's gRPC and pop consumers have received and not acknowledged, including retries.")
}

func (h Histogram) collect(s metrics.Series, name, help string) {
	s.Histogram(name, h.Count, h.Seconds, h.Buckets, help)
}

func (r Ranking) collect(s metrics.Series, label, name, help string) {
	for _, n := range r.Top {
		s.With(label, n.Name).Count(name, n.Value, help)
	}
	s.With(label, Other).Count(name, r.Other, help)
}
