package sidecar

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/internal/commands/waiting"
	"github.com/sluicemq/sluice/spool"
)

// keepUnread tells the spool what local consumers still need. Commands are the last to go.
func (s *Sidecar) keepUnread(o Options) (err error) {
	s.waiting, err = waiting.Open(waiting.Options{
		File: state.NewFileWithDir(o.FS, filepath.Join(o.Dir, waiting.Path), o.Logger), Spool: s.spool,
		Tracker: s.commands, Expiry: s.expiry, Queues: s.queueCount, Consumers: s.consumersOf, Logger: o.Logger,
	})
	if err != nil {
		return err
	}
	downlinks := s.Settings().downlinks(s.router.Edge.ID())
	for topic := range s.engine.Topics().View().All() {
		if len(storingIn(downlinks, topic)) > 0 {
			s.waiting.Add(topic)
		}
	}
	s.unclaimed, err = openUnclaimed(state.NewFileWithDir(o.FS, filepath.Join(o.Dir, unclaimedPath), o.Logger), s.spool, s.router.Streams.Lost, o.Logger)
	if err != nil {
		return err
	}
	s.spool.KeepFor(func() []spool.Unread {
		unread := s.engine.Unread(s.waiting.Has)
		s.unclaimed.follow(unread)
		return append(unread, s.waiting.Unread()...)
	})
	return nil
}

// isReadElsewhere is the engine's broker.Options.ReadElsewhere. Commands are kept by their own table.
func (s *Sidecar) isReadElsewhere(topic string) bool {
	read := s.router.Unrouted.IsRead(topic)
	return read || s.waiting.Has(topic)
}

// queueCount returns the number of queues of a local topic, or 0 if there is none.
func (s *Sidecar) queueCount(topic string) int32 {
	if t, ok := s.engine.Topics().Get(topic); ok {
		return max(t.ReadQueueNums, t.WriteQueueNums)
	}
	return 0
}

// consumersOf is waiting.Options.Consumers. It is asked only after New has opened all parts.
func (s *Sidecar) consumersOf(q *spool.Queue) waiting.Consumers {
	c := waiting.Consumers{Groups: s.engine.GroupPositions(q), DroppedTo: s.router.Streams.Floor(q)}
	fed, hasFeed := s.commands.Feeds(q.Topic())
	if !hasFeed && s.devices.mqtt != nil {
		fed, hasFeed = s.devices.mqtt.BridgePositions()[q.Topic()]
	}
	c.HasFeed = hasFeed
	if int(q.ID()) < len(fed) {
		c.FedTo = fed[q.ID()]
	}
	// What comes from a core's topics of commands is meant for this site, whichever route also takes it.
	forThisSite := func(d downlink.Subscription) bool { return strings.HasPrefix(d.From, enroll.CommandTopic) }
	if !slices.ContainsFunc(storingIn(s.Settings().downlinks(s.router.Edge.ID()), q.Topic()), forThisSite) {
		c.RoutedTo = s.router.Lanes.Readers(q.Topic())
	}
	return c
}

// storingIn returns the downlinks that store their messages in a local topic.
func storingIn(downlinks downlink.Settings, topic string) (found []downlink.Subscription) {
	for _, d := range downlinks {
		if matched, _ := path.Match(cmp.Or(d.To, d.From), topic); matched {
			found = append(found, d)
		}
	}
	return found
}
