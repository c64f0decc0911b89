package ingest

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Position is a place in a topic: for each queue the offset that is read next. Queues that it
// lacks are read from their oldest message, so nil is the beginning.
type Position []int64

// Behind moves past a message. Like append, it may change at and returns the result.
func (at Position) Behind(m *message.Message) Position {
	for len(at) <= int(m.QueueID) {
		at = append(at, 0)
	}
	at[m.QueueID] = m.QueueOffset + 1
	return at
}

// FormatPosition writes a position for a consumer to keep: a sum of the epoch and the offsets, with dots.
func (p *Path) FormatPosition(at Position) string {
	text := append(make([]byte, 0, 64), p.epoch...)
	for _, offset := range at {
		text = strconv.AppendInt(append(text, '.'), offset, 10)
	}
	return string(text)
}

// ParsePosition is the reverse of FormatPosition. One of another epoch says nothing about the
// messages that are here now, and is nil.
func (p *Path) ParsePosition(text string) (Position, error) {
	at, fields := Position{}, strings.Split(text, ".")
	good := len(fields[0]) == len(p.epoch)
	for _, field := range fields[1:] {
		offset, err := strconv.ParseUint(field, 10, 63)
		at, good = append(at, int64(offset)), good && err == nil
	}
	switch {
	case !good:
		return nil, protocol.Errorf(protocol.InvalidParameter, "%.64q is no position; want the id of an event", text)
	case fields[0] != p.epoch:
		return nil, nil
	}
	return at, nil
}

// Resume is where a consumer goes on that has seen a topic up to a position. Its group, unless
// that is "", decides where it has seen nothing, and where an operator has reset the offset.
func (p *Path) Resume(topic, group string, seen Position) (Position, error) {
	end, err := p.End(topic)
	if err == nil && group != "" {
		err = p.join(topic, group)
	}
	if err != nil {
		return nil, err
	}
	table, at := p.o.Engine.Offsets(), make(Position, len(end))
	for queue := range int32(len(end)) {
		if group != "" { // the spool keeps messages for a group that has an offset
			table.Advance(topic, group, queue, -1, p.o.Spool.Queue(topic, queue).Min())
		}
		offset, placed := table.Query(topic, group, queue)
		switch {
		case table.ResetWaits(topic, group, queue):
			table.Redirect(topic, group, queue, offset) // now the group knows
		case int(queue) < len(seen) && seen[queue] <= end[queue]:
			offset, placed = seen[queue], true
		}
		at[queue] = offset
		if !placed || offset < 0 || offset > end[queue] {
			at[queue] = p.o.Spool.Queue(topic, queue).Min()
		}
	}
	return at, nil
}

// Commit notes that a group has consumed a topic up to a position, in the table that RocketMQ
// consumers commit to. Offsets only move forward, so a late commit undoes no later one.
func (p *Path) Commit(topic, group string, at Position) error {
	if at == nil {
		return protocol.Errorf(protocol.PullOffsetMoved, "the position belongs to another spool; connect again")
	}
	end, err := p.End(topic)
	if err == nil {
		err = p.join(topic, group)
	}
	if err != nil {
		return err
	}
	table := p.o.Engine.Offsets()
	for queue, offset := range at {
		switch {
		case queue >= len(end) || offset > end[queue]:
			return protocol.Errorf(protocol.PullOffsetMoved, "queue %d of %s has no offset %d; connect again", queue, topic, offset)
		case table.ResetWaits(topic, group, int32(queue)):
			return protocol.Errorf(protocol.PullOffsetMoved, "the position of group %s was reset; connect again", group)
		}
	}
	p.committing.Lock()
	defer p.committing.Unlock()
	for queue, offset := range at {
		if now, known := table.Query(topic, group, int32(queue)); !known || offset > now {
			err = cmp.Or(err, table.Commit(offsets.Committer{}, topic, group, int32(queue), offset))
		}
	}
	return err
}

// join makes a group if need be, and says why it may not read a topic.
func (p *Path) join(topic, group string) error {
	if err := message.ValidateGroup(group); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	table := p.o.Engine.Groups()
	if _, known := table.Get(group); !known {
		if err := p.o.suspended(); err != nil {
			return err
		}
	}
	g, err := table.Ensure(group)
	if err == nil && (!g.ConsumeEnable || table.ReadForbidden(group, topic) || strings.HasPrefix(group, message.SystemGroupPrefix)) {
		return protocol.Errorf(protocol.NoPermission, "the consumer group[%s] is forbidden for topic[%s]", group, topic)
	}
	return err
}
