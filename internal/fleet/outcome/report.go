package outcome

import (
	"encoding/json"
	"errors"
)

// FieldAccepted in the response to a commit says that the broker keeps the Report in its body.
const FieldAccepted = "sluiceOutcomes"

// A Report is all that an edge knows of its commands in one queue. It covers the offsets [Start, Next).
type Report struct {
	Start  int64  `json:"start,omitempty"`
	Next   int64  `json:"next,omitempty"`
	Stored int64  `json:"stored,omitempty"` // store time of the message before Next, in ms since 1970; 0 if unknown
	Tags   uint32 `json:"tags,omitempty"`   // checksum of the downlink's filter, outside of which the ranges say nothing
	Ranges Ranges `json:"ranges,omitempty"`
}

// ParseReport decodes a report from an untrusted edge.
func ParseReport(body []byte) (r Report, err error) {
	const maxBytes = 8 << 10
	if len(body) > maxBytes {
		return r, errors.New("the report of commands is too large")
	}
	err = json.Unmarshal(body, &r)
	return r, err
}

// After returns r with valid ranges, which include those that an earlier store of the edge has reported. sameHistory says
// that the offsets of the earlier report still mean the same commands. A restored edge then cannot undo their consumption.
func (r Report) After(earlier Report, sameHistory bool) Report {
	if earlier.Tags != r.Tags {
		earlier.Ranges = nil
	}
	var all Ranges
	for _, old := range earlier.Ranges {
		if old.State == Stored { // in a store that is gone
			old.State = Untraced
		}
		all = all.extended(Range{old.From, min(old.To, r.Start, r.Next), old.State})
	}
	for _, added := range r.Ranges {
		all = all.With(added.From, min(added.To, r.Next), added.State)
	}
	for _, old := range earlier.Ranges {
		if sameHistory && old.State == Consumed {
			all = all.With(old.From, old.To, Consumed)
		}
	}
	r.Ranges = all
	return r
}

// An Observer hears what an edge's consumer groups do with messages. Its methods do not wait, and keep no properties.
type Observer interface {
	// Follows reports whether a topic may have commands.
	Follows(topic string) bool
	// Reads is called for each pull or receive from such a topic.
	Reads(group, topic string, filtered bool)
	// Served is called before a group gets a message from such a topic.
	Served(group, topic string, properties []byte)
	// Returned is called before a group's offset passes a message that goes to a topic of retries or dead letters.
	Returned(group, topic string, properties []byte)
}

// A Position says how far a consumer group has acknowledged a queue.
type Position struct {
	Offset   int64
	Reset    int64 // changes when an operator moves the offset
	Retrying bool  // it has yet to acknowledge a retry that is due
}
