package sidecar

import (
	"cmp"
	"path"

	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool"
)

// unread tells the spool what local consumers still need. Commands are the last to go.
func (s *Sidecar) unread() []spool.Unread {
	downlinks := s.Settings().downlinks(s.edge.ID())
	byGroups := s.engine.Unread(func(topic string) bool { return receives(downlinks, topic) })
	return append(byGroups, s.commands.Awaited()...)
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
