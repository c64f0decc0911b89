package streams

import (
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// GapTopic is the local topic whose messages are gap records: one Gap each, as JSON.
const GapTopic = forward.GapTopic

// GroupCursor begins the names of the spool's cursors that hold messages for a local group.
const GroupCursor = "%GROUP%"

// A Cause says why messages were lost.
type Cause string

// The causes.
const (
	Overflowed Cause = "overflow"      // over max_bytes or max_messages of a stream that drops its oldest
	TooOld     Cause = "max-age"       // over max_age of such a stream
	StoreFull  Cause = "store-full"    // such a stream, or a broker, made room in the store or on the disk
	Expired    Cause = "expired"       // their time to live was over
	Deleted    Cause = "topic-deleted" // an operator deleted their topic
	Discarded  Cause = "discarded"     // an operator gave up their stream or upstream
	Superseded Cause = "superseded"    // newer ones with their keys go in their place
	Damaged    Cause = "damaged"       // they cannot be read from the disk
	DeadLetter Cause = "dead-letter"   // an upstream refused them, and they were dropped

	UpstreamLost Cause = "upstream-lost" // an upstream lost them after the spool had released them
)

// A Gap accounts for messages that one reader, an upstream or a local group, will not get.
type Gap struct {
	// Number counts the records from 1, and ID is the unique key of the record's message. A
	// gap that has neither is still open: further losses of its kind are added to it.
	Number int64  `json:"number,omitempty"`
	ID     string `json:"id,omitempty"`

	Stream   string `json:"stream"`
	Topic    string `json:"topic"` // "" for the sum of many queues, which has no range
	Queue    int32  `json:"queue"`
	From     int64  `json:"from"`  // queue offset of the first message
	To       int64  `json:"to"`    // behind the last
	Count    int64  `json:"count"` // messages given up; may be fewer than the range has
	Bytes    int64  `json:"bytes"` // of their records, as far as known
	Cause    Cause  `json:"cause"`
	Upstream string `json:"upstream,omitempty"`
	Group    string `json:"group,omitempty"`

	// Input names the input that dropped the data before it was stored, and Source the file or
	// client, if there is only one. Such a gap has no queue and no offsets.
	Input  string `json:"input,omitempty"`
	Source string `json:"source,omitempty"`

	// Arrived is how many of Count the upstream is known to have all the same: they were under way.
	Arrived int64 `json:"arrived,omitempty"`
	// Again says that the messages are also in the gap of a reader that was further behind.
	Again bool `json:"again,omitempty"`
	// Former says that the topic has been deleted since: its offsets have begun anew.
	Former bool `json:"former,omitempty"`

	// By the host's wall clock, for show: when messages were first and last given up, and when
	// the first and the last of them had been stored. At a broker, StoredFrom is early enough for a replay at their edges.
	Time       time.Time `json:"time"`
	Until      time.Time `json:"until"`
	StoredFrom time.Time `json:"stored_from,omitzero"`
	StoredTo   time.Time `json:"stored_to,omitzero"`

	solid int64 // so many offsets before To are known to be given up without exception
}

// supersededEvery is how long a gap of superseded messages stays open. More records could cost more than those messages.
const supersededEvery = time.Hour

// deferred reports whether the gap is not to be published yet. It goes by the wall clock, so that restarts do not prolong
// the wait. A step of the clock can only shorten it, or repeat a part.
func (g *Gap) deferred(now time.Time) bool {
	return g.Cause == Superseded && g.Number == 0 && now.Sub(g.Time).Abs() < supersededEvery
}

func (g *Gap) sameKind(o *Gap) bool {
	return g.Queue == o.Queue && g.Topic == o.Topic && g.Stream == o.Stream && g.Cause == o.Cause &&
		g.Upstream == o.Upstream && g.Group == o.Group && g.Again == o.Again && g.Former == o.Former &&
		g.Input == o.Input && g.Source == o.Source
}

// absorb adds a later loss of the same kind.
func (g *Gap) absorb(n *Gap) {
	if n.To-n.solid == g.To {
		g.solid += n.solid
	} else if n.To > g.To {
		g.solid = n.solid
	}
	g.From, g.To = min(g.From, n.From), max(g.To, n.To)
	g.Count, g.Bytes, g.Arrived = g.Count+n.Count, g.Bytes+n.Bytes, g.Arrived+n.Arrived
	g.Until, g.StoredTo = n.Until, n.StoredTo
	if n.StoredFrom.Before(g.StoredFrom) { // also if it is unknown
		g.StoredFrom = n.StoredFrom
	}
}

// A Loss is the sum of a stream's gaps of one cause, since the store was made. No figure ever falls.
type Loss struct {
	Messages int64 `json:"messages"`
	Bytes    int64 `json:"bytes"`
	Arrived  int64 `json:"arrived,omitempty"` // see Gap
}
