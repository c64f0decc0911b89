package streams

import (
	"cmp"
	"maps"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
)

// Status describes all streams at one moment.
type Status struct {
	Streams     []StreamStatus `json:"streams"`
	Gaps        int64          `json:"gaps"`            // records since the store was made, the waiting ones included
	GapsWaiting int            `json:"gaps_waiting"`    // that are due, and not in GapTopic yet
	Error       string         `json:"error,omitempty"` // why limits are not kept or gaps not written just now
}

// StreamStatus describes one stream.
type StreamStatus struct {
	Name        string         `json:"name"`
	Ack         protocol.Level `json:"ack"`
	WhenFull    Overflow       `json:"when_full"`
	MaxBytes    int64          `json:"max_bytes"`
	Unlimited   bool           `json:"unlimited,omitempty"` // it has no max_bytes, and MaxBytes estimates what the store can hold
	MaxMessages int64          `json:"max_messages,omitempty"`
	Draining    bool           `json:"draining,omitempty"` // not configured any more

	// What it holds.
	Messages  int64         `json:"messages"`
	Bytes     int64         `json:"bytes"`
	Estimated bool          `json:"estimated,omitempty"` // Bytes is, while a large backlog is counted after a start
	Oldest    time.Duration `json:"oldest_ns"`           // residence time
	Full      bool          `json:"full"`                // it refuses messages, or lets them wait

	// Messages since the start.
	Accepted      int64 `json:"accepted"`
	AcceptedBytes int64 `json:"accepted_bytes"`
	Rejected      int64 `json:"rejected"`
	Unconfirmed   int64 `json:"unconfirmed"` // answered below level upstream, which they were to reach
	Unchanged     int64 `json:"unchanged"`   // accepted, and kept local by on_change

	// OnChangeIneffective says why on_change forwards messages that may be unchanged.
	OnChangeIneffective string `json:"on_change_ineffective,omitempty"`

	Lost map[Cause]Loss `json:"lost,omitempty"`
}

// Status returns the streams in the order in which they are matched, and then the draining ones.
// That of the gap records is left out until there is one.
func (t *Table) Status() Status {
	defer t.wake.Notify() // cursors that were made or removed unannounced count the next time
	t.noteAges()
	b := t.ledger.read()
	status := Status{GapsWaiting: b.due(t.o.Now()), Gaps: b.Published + int64(len(b.waiting()))}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.trouble != nil {
		status.Error = t.trouble.Error()
	}
	estimated := map[*Stream]bool{}
	for _, a := range t.list {
		if a.counted > a.head {
			estimated[a.stream] = true
		}
	}
	l := t.layout.Load()
	for i, s := range l.streams {
		p := s.Policy()
		if p.Name == GapStream && b.Numbered == 0 && s.held.messages == 0 {
			continue
		}
		status.Streams = append(status.Streams, StreamStatus{
			Name: p.Name, Ack: cmp.Or(p.Ack, new(broker.Send).UsualLevel(t.spool)), WhenFull: p.WhenFull,
			MaxBytes: t.shownLimit(p), Unlimited: p.MaxBytes == deletion.Unlimited, MaxMessages: p.MaxMessages, Draining: i >= len(l.policies),
			Messages: s.held.messages, Bytes: s.held.bytes, Estimated: estimated[s], Oldest: s.oldest.Apparent,
			Full:     s.refusing || !s.takesLocked(amount{1, 1}),
			Accepted: s.accepted.messages, AcceptedBytes: s.accepted.bytes, Rejected: s.rejected, Unconfirmed: s.unconfirmed,
			Unchanged: s.unchanged, OnChangeIneffective: s.obstacles.describe(time.Now()),
			Lost: maps.Clone(b.Lost[p.Name]),
		})
	}
	return status
}

// shownLimit returns a stream's max_bytes, or what the store can hold if that is its only limit.
func (t *Table) shownLimit(p *Policy) int64 {
	if p.MaxBytes == deletion.Unlimited {
		return t.spool.Limits().Backlog
	}
	return p.MaxBytes
}

var (
	// streamFull is reported when a stream's backlog has reached one of its limits.
	streamFull = health.Kind{Code: "stream-full", Severity: health.Degraded,
		Fix: "Repair the upstream, or start the consumer group that retain_for names. Otherwise reload with a higher limit, or with when_full: drop-oldest."}
	// streamsFailing is reported when the sidecar cannot enforce its streams' limits, or write gap records.
	streamsFailing = health.Kind{Code: "streams-failing", Severity: health.Degraded,
		Fix: "Free or repair the disk. Limits are not enforced until then."}
	// onChangeIneffective is reported when a stream's on_change cannot compare messages, and so forwards all of them.
	onChangeIneffective = health.Kind{Code: "on-change-ineffective", Severity: health.Degraded,
		Fix: "Compare the stream's ordering_key and on_change.fields with a message, and reload. If it has too many keys, divide its topics among more streams."}
)

// Problems returns the streams that are full or whose on_change has no effect, and a failure to enforce the limits.
func (s Status) Problems() []health.Problem {
	var found health.List
	for _, stream := range s.Streams {
		if stream.Full {
			found.Addf(streamFull, stream.Name, "stream %s is full and takes no messages", stream.Name)
		}
		if why := stream.OnChangeIneffective; why != "" {
			found.Addf(onChangeIneffective, stream.Name, "stream %s forwards messages that may be unchanged: %s", stream.Name, why)
		}
	}
	if s.Error != "" {
		found.Addf(streamsFailing, "", "streams: %s", s.Error)
	}
	return found
}
