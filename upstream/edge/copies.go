package edge

import (
	"math/rand/v2"
	"slices"
	"sort"

	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// maxCopies bounds the list of copies, which grows by one with each boot that stores a message.
const maxCopies = 1024

// copies says which copy of the data directory has stored each part of the log. A start cannot tell a clone
// from a reboot, a move or a promotion, so each of them begins a new copy with a random id. Upstreams recognize
// a message by that id among others. Clones therefore agree on the messages that they inherited and on no later
// one, and a message keeps its identity wherever the directory goes.
//
// A value is never changed.
type copies struct {
	Place string     `json:"place"` // of the last copy; see placeOf
	List  []copySpan `json:"list"`  // in the order of the log
	// Edges are the last ids under which the directory has run, the current one last.
	Edges []string `json:"edges,omitempty"`

	Lineage identity.Lineage `json:"lineage,omitzero"`
}

// A copySpan is the part of the log from an offset up to the next span.
type copySpan struct {
	From int64  `json:"from"`
	ID   uint64 `json:"id"`
}

// started returns the copies after a start; see continued and named. c may be nil.
func (c *copies) started(place string, end int64, edge string) *copies {
	next := *c.continued(place, end).named(edge)
	if c != nil {
		next.Lineage = c.Lineage
	}
	next.Lineage = next.Lineage.Next()
	return &next
}

// continued returns the copies for a start at a place, with a log that ends at end. That is c itself if the last
// copy goes on. c may be nil.
func (c *copies) continued(place string, end int64) *copies {
	var list []copySpan
	var edges []string
	if c != nil && len(c.List) > 0 {
		if place != "" && place == c.Place && c.List[len(c.List)-1].From <= end {
			return c
		}
		edges = c.Edges
		list = slices.DeleteFunc(slices.Clone(c.List), func(s copySpan) bool { return s.From >= end })
	}
	if len(list) >= maxCopies { // the oldest messages take a later id, which no more clones share than their own
		list[1].From = list[0].From
		list = list[1:]
	}
	const maxID = 1<<40 - 1 // short, because JetStream gets it in a header
	return &copies{Place: place, Edges: edges, List: append(list, copySpan{From: end, ID: 1 + rand.Uint64N(maxID)})}
}

// named returns the copies for a start under an edge id. That is c itself unless the id has changed.
func (c *copies) named(edge string) *copies {
	const maxFormer = 4
	if len(c.Edges) > 0 && c.Edges[len(c.Edges)-1] == edge {
		return c
	}
	former := slices.DeleteFunc(slices.Clone(c.Edges), func(id string) bool { return id == edge })
	return &copies{Place: c.Place, List: c.List, Edges: append(former[max(len(former)-maxFormer, 0):], edge)}
}

// at returns the id of the copy that stored the record at a log offset, or 0 if an older release did.
func (c *copies) at(offset int64) uint64 {
	if after := sort.Search(len(c.List), func(i int) bool { return c.List[i].From > offset }); after > 0 {
		return c.List[after-1].ID
	}
	return 0
}
