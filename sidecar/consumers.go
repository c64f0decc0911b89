package sidecar

import (
	"cmp"
	"path"
	"slices"

	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool"
)

// unread tells the spool what local consumers still need. Commands are the last to go.
func (s *Sidecar) unread() []spool.Unread {
	downlinks := s.Settings().downlinks(s.edge.ID())
	byGroups := s.engine.Unread(func(topic string) bool { return receives(downlinks, topic) })
	return slices.Concat(byGroups, s.commands.Awaited(), s.unbridged())
}

// unbridged returns what MQTT subscribers have yet to get from downlinks.
func (s *Sidecar) unbridged() (all []spool.Unread) {
	door := s.devices.bridging.Load()
	if door == nil {
		return nil
	}
	for topic, position := range door.BridgePositions() {
		for queue, offset := range position {
			all = append(all, spool.Unread{Topic: topic, Queue: int32(queue), From: offset, Rank: spool.RankImportant})
		}
	}
	return all
}

// receives reports whether a downlink stores its messages in a local topic.
func receives(downlinks downlink.Settings, topic string) bool {
	for _, d := range downlinks {
		if matched, _ := path.Match(cmp.Or(d.To, d.From), topic); matched {
			return true
		}
	}
	return false
}
