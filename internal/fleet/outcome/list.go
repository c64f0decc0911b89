package outcome

import (
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// All is the tag of a command for every edge.
	All = "all"
	// MaxListed bounds Query.Recent.
	MaxListed = 1000
)

// NewMessage returns a command without its topic. A ttl of 0 sets no limit.
func NewMessage(tag string, body []byte, ttl time.Duration) message.Message {
	m := message.Message{Body: body}
	m.SetProperty(message.PropertyTags, tag)
	if ttl > 0 {
		m.SetProperty(PropertyTTL, ttl.String())
	}
	return m
}

// A Query is the body of protocol.ListCommands. The response has a List for each matching edge, sorted by id.
type Query struct {
	Edges  string           `json:"edges"`            // an id, a pattern or All
	Recent int              `json:"recent,omitempty"` // how many of the latest commands to list; only with an id
	Sent   map[string]Place `json:"sent,omitempty"`   // by edge: the one command to list instead
}

// A Place is where a core has stored a command.
type Place struct {
	Broker string `json:"broker"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"`
}

// A List is what one broker knows of an edge's commands.
type List struct {
	Edge string `json:"edge"`
	// Obstacle says why the edge would not fetch a new command, with the remedy. It continues "edge ID".
	Obstacle string `json:"obstacle,omitempty"`
	// Unconfirmed is set while it is not known whether the edge has a downlink.
	Unconfirmed bool      `json:"unconfirmed,omitempty"`
	Deleted     int64     `json:"deleted"`  // commands that the core has deleted unfetched, since the last dismissal
	Commands    []Command `json:"commands"` // the oldest first
	// Truncated means that the core has earlier commands for the edge, or has not searched all that it has.
	Truncated bool `json:"truncated,omitempty"`
}

// A Command is a message for an edge, with its state there.
type Command struct {
	ID    string `json:"id"`
	State State  `json:"state"`
	Place
	To   string    `json:"to,omitempty"` // its tag
	Sent time.Time `json:"sent,omitzero"`
	Body string    `json:"body,omitempty"` // its beginning, for a user who may read the topic
	Note string    `json:"note,omitempty"` // explains a state other than waiting, stored and consumed
}
