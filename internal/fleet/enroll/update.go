package enroll

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Except before a topic in an Update excludes it from a wildcard.
const Except = "!"

// AnyEdge stands for the id in the preview of a token that has none.
const AnyEdge = "NEW-EDGE"

// An Update is the body of protocol.UpdateEdges. A nil field stays as it is.
type Update struct {
	Edges   []string `json:"edges"` // ids, or patterns of path.Match
	Send    []string `json:"send,omitzero"`
	Receive []string `json:"receive,omitzero"`
	Rate    *int64   `json:"rate,omitempty"` // bytes per second; 0 removes the limit
	// Preview changes nothing, and asks for the warnings about a token with these topics. Edges has its id.
	Preview bool   `json:"preview,omitempty"`
	Keeps   *Keeps `json:"keeps,omitempty"` // of that token; nil from an earlier release
	// Token is set in the preview of a token that has just been made, which the master records in its audit log.
	Token *TokenSummary `json:"token,omitempty"`
}

// A TokenSummary describes a token without revealing it.
type TokenSummary struct {
	ID      string `json:"id"`
	Uses    int    `json:"uses"`
	Expires int64  `json:"expires"` // Unix seconds
}

// Check returns why an update is invalid.
func (u *Update) Check() error {
	topics := slices.Concat(u.Send, u.Receive)
	if len(u.Edges) == 0 || u.Rate != nil && *u.Rate < 0 {
		return errors.New("an update needs an edge, and its rate cannot be negative")
	}
	if len(strings.Join(topics, ",")) > maxTokenSize {
		return fmt.Errorf("an edge's topics have at most %d bytes; use prefixes such as plant-* for many", maxTokenSize)
	}
	if u.Preview { // an applicant's topics have its id filled in, which may have dots
		return nil
	}
	for i := range topics {
		topics[i] = strings.TrimPrefix(topics[i], Except)
	}
	return checkTopics(topics)
}

// Topics returns the topics of the update for one edge. One that stays is nil.
func (u *Update) Topics(edge string) (send, receive []string) {
	return topicsOf(u.Send, edge), topicsOf(u.Receive, edge)
}

// TopicsFlag returns a flag of 'sluice edge update' that gives an edge these topics.
func TopicsFlag(name, edge string, topics []string) string {
	list := strings.Join(topics, ",")
	if strings.Contains(edge, ".") { // no topic can be written with a dot
		list = strings.ReplaceAll(list, edge, edgePlaceholder)
	}
	return " --" + name + " '" + list + "'"
}
