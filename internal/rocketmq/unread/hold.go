// Package unread measures the messages that a store keeps for readers that are behind or absent, and says who holds the space.
// At a core it also makes edges wait before that space runs out. An edge has a spool of its own, and a direct producer has none.
package unread

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/spool"
)

// A Kind is a class of holders.
type Kind int

// The kinds.
const (
	Nobody   Kind = iota // the topic has no reader yet
	Deletion             // the topic's deletion was interrupted, and has left its messages
	Group
	Edge // an enrolled edge whose downlink has yet to read
	Route
)

// A Holder is a reader for which messages are kept.
type Holder struct {
	Kind Kind
	Name string // of the group, the edge or the route's upstream; otherwise empty
}

// A Hold says that a queue is kept from an offset on.
type Hold struct {
	Holder
	Queue *spool.Queue
	From  int64
	Read  int64 // how far the holder has really read, which is at most From
}

// warningBytes returns the unread bytes from which space counts as short.
func warningBytes(capacity int64) int64 { return capacity / 3 }

// waitingBytes returns the unread bytes from which edges wait. While they do it is a little lower, so that a slow reader
// does not change the decision with each batch.
func waitingBytes(capacity int64, waiting bool) int64 {
	limit := capacity / 3 * 2
	if waiting {
		return limit - limit/16
	}
	return limit
}

// undispatchedBytes returns how much edges may add that no measurement has seen yet: a third of the space that is left.
func undispatchedBytes(capacity, kept int64) int64 { return max(capacity-kept, 0) / 3 }

// largest returns the topics that hold most of the unread bytes: the fewest that make up four fifths, and those at
// least half as large as the last of these. So topics of about one size share their fate, and the others
// cannot add more than a quarter before they are among the largest.
func largest(bytes map[string]int64) map[string]bool {
	sizes := slices.SortedFunc(maps.Values(bytes), func(a, b int64) int { return cmp.Compare(b, a) })
	var total, sum, least int64
	for _, size := range sizes {
		total += size
	}
	for i := 0; i < len(sizes) && sum < total-total/5; i++ {
		sum += sizes[i]
		least = sizes[i]
	}
	topics := map[string]bool{}
	for topic, size := range bytes {
		if size > 0 && size >= least/2 {
			topics[topic] = true
		}
	}
	return topics
}
