package rescue

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// readers say where topics go. A store has no configuration, so its cursors and consumer offsets tell.
type readers struct {
	upstreams map[string][]string // by topic
	offsets   map[position]int64
	consumed  map[string]bool // topics that a local group reads
}

type position struct {
	upstream, topic string
	queue           int32
}

func isUpstream(cursor string) bool {
	return !strings.HasPrefix(cursor, streams.GroupCursor) && !strings.HasSuffix(cursor, lanes.LiveSuffix)
}

type groupOffsets struct {
	OffsetTable map[string]map[int32]int64 `json:"offsetTable"` // by TOPIC@GROUP
}

func loadReaders(s *offline.Store) (readers, error) {
	r := readers{map[string][]string{}, map[position]int64{}, map[string]bool{}}
	cursors, err := s.Cursors()
	for _, c := range cursors {
		if !isUpstream(c.Name) {
			r.consumed[c.Topic] = true
			continue
		}
		r.offsets[position{c.Name, c.Topic, c.Queue}] = c.Offset
		for _, topic := range []string{c.Topic, streams.GapTopic} { // gap records go to every upstream
			if !slices.Contains(r.upstreams[topic], c.Name) {
				r.upstreams[topic] = append(r.upstreams[topic], c.Name)
			}
		}
	}
	// Without this file, more topics count as unrouted.
	groups, _ := statefile.ReadCopy(segment.OS(), filepath.Join(s.Dir(), "config", "consumerOffset.json"), func(*groupOffsets) error { return nil })
	if groups != nil {
		for name := range groups.OffsetTable {
			topic, _, _ := strings.Cut(name, "@")
			r.consumed[topic] = true
		}
	}
	return r, err
}

// of returns the upstreams of a topic; for streams.GapTopic, all.
func (r readers) of(topic string) []string { return r.upstreams[topic] }

// waitingFor returns the upstreams that lack a message. One without a cursor in the queue lacks all of it: the
// sidecar stopped before it had saved the first one.
func (r readers) waitingFor(topic string, queue int32, offset int64) (names []string) {
	for _, name := range r.upstreams[topic] {
		if offset >= r.offsets[position{name, topic, queue}] {
			names = append(names, name)
		}
	}
	return names
}

// unrouted reports whether a topic could be forwarded, and neither an upstream nor a group reads it.
func (r readers) unrouted(topic string) bool {
	return lanes.Forwarded(topic) && !message.IsSystemTopic(topic) && len(r.upstreams[topic]) == 0 && !r.consumed[topic]
}
