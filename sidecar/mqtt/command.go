package mqtt

import (
	"encoding/json"
	"slices"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
)

// savedCommand names the last user property of a saved message that is a command. Its control character keeps it from
// subscribers, also in earlier releases, and keeps a publisher's property of that name from being saved.
const savedCommand = "\x01command"

// A command is the time to live and the stamp of a publication that a downlink has fetched. Other publications have nil.
type command struct {
	expiry.Command
	Stamp tracking.Stamp `json:"stamp,omitempty"`
	o     *Options
}

func newCommand(o *Options, stamp tracking.Stamp, c expiry.Command) *command {
	if c.TTL == 0 && stamp == "" {
		return nil
	}
	return &command{c, stamp, o}
}

func (c *command) expired() bool {
	expired := c != nil && c.o.Expiry.Withholds(c.Command)
	if expired {
		c.o.Commands.Withheld(c.Stamp, c.LogOffset)
	}
	return expired
}

// queued counts the outboxes and groups that hold the command. One that drops it calls end first.
func (c *command) queued(n int) {
	if c != nil {
		c.o.Commands.Queued(c.Stamp, n)
	}
}

func (c *command) sent() {
	if c != nil {
		c.o.Commands.Sent(c.Stamp)
	}
}

// end records what has become of one subscriber's copy.
func (c *command) end(state outcome.State) {
	switch {
	case c == nil:
	case state == outcome.Consumed:
		c.o.Commands.Acknowledged(c.Stamp)
	default:
		c.o.Commands.End(c.Stamp, state)
	}
}

func (c *command) appendSaved(user []packets.User) []packets.User {
	if c == nil {
		return user
	}
	text, _ := json.Marshal(c) // it has only strings and numbers
	return append(user, packets.User{Key: savedCommand, Value: string(text)})
}

// restoreCommand is the reverse of appendSaved.
func (p *publication) restoreCommand(o *Options) {
	var saved command
	last := len(p.User) - 1
	if last >= 0 && p.User[last].Key == savedCommand && json.Unmarshal([]byte(p.User[last].Val), &saved) == nil {
		p.User, p.Command = p.User[:last], newCommand(o, saved.Stamp, saved.Command)
	}
}

// restoreCommands completes the messages that were just loaded.
func (r *retained) restoreCommands(o *Options) {
	for _, p := range r.byName {
		if p.Command != nil {
			p.Command.o = o
		}
	}
}

// dropExpiredRepeatsLocked removes the expired commands that would be sent again: the first attempt may have gone to a device
// that was switched off. With QoS 1, the client expects nothing more.
func (o *outbox) dropExpiredRepeatsLocked() {
	for i := len(o.inFlight) - 1; i >= 0; i-- {
		d := &o.inFlight[i]
		if d.unsent && d.qos == 1 && d.Command.expired() {
			o.discardLocked(d)
			o.inFlight = slices.Delete(o.inFlight, i, i+1)
		}
	}
}
