package downlink

import (
	"path"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// TakesCommands reports whether a downlink reads the topic of commands from an upstream.
func (s *Set) TakesCommands(upstream string) bool {
	for _, l := range s.current() {
		if matched, _ := path.Match(l.From, enroll.CommandTopic); matched && l.Upstream == upstream {
			return true
		}
	}
	return false
}

func (l *link) TrackCommands(source string, next int64) fetch.Commands {
	if l.o.Commands == nil {
		return nil
	}
	return commands{l.o.Commands.Source(l.cursorOf(source).String(), l.To, l.Tags, next), l.o.Commands}
}

// commands makes a fetch.Commands of a tracking.Source.
type commands struct {
	*tracking.Source
	tracker *tracking.Tracker
}

func (c commands) Stamp(from, to int64) string { return string(c.Source.Stamp(from, to)) }

func (c commands) Moved(from, to int64) {
	c.Source.Moved(from, to)
	c.tracker.Flush()
}

// skipped records why a command is not stored.
func (l *link) skipped(a *fetch.Message, state outcome.State) {
	l.o.Commands.End(tracking.Stamp(a.Properties[tracking.Property]), state)
}
