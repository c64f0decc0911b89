package mqtt

import (
	"encoding/json"
	"slices"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/sidecar/internal/expiry"
)

// savedCommand names the last user property of a saved message that is a command. Its control character keeps it from
// subscribers, also in earlier releases, and keeps a publisher's property of that name from being saved.
const savedCommand = "\x01command"

// A command is the time to live of a publication that a downlink has fetched. Other publications have nil.
type command struct {
	expiry.Command
	judge *expiry.Judge
}

func newCommand(judge *expiry.Judge, c expiry.Command) *command {
	if c.TTL == 0 {
		return nil
	}
	return &command{c, judge}
}

func (c *command) expired() bool { return c != nil && c.judge.Withholds(c.Command) }

func (c *command) appendSaved(user []packets.User) []packets.User {
	if c == nil {
		return user
	}
	text, _ := json.Marshal(c) // it has only strings and numbers
	return append(user, packets.User{Key: savedCommand, Value: string(text)})
}

// restoreCommand is the reverse of appendSaved.
func (p *publication) restoreCommand(judge *expiry.Judge) {
	var saved expiry.Command
	last := len(p.User) - 1
	if last >= 0 && p.User[last].Key == savedCommand && json.Unmarshal([]byte(p.User[last].Val), &saved) == nil {
		p.User, p.Command = p.User[:last], newCommand(judge, saved)
	}
}

// restoreCommands completes the messages that were just loaded.
func (r *retained) restoreCommands(judge *expiry.Judge) {
	for _, p := range r.byName {
		if p.Command != nil {
			p.Command.judge = judge
		}
	}
}

// dropExpiredRepeatsLocked removes the expired commands that would be sent again: the first attempt may have gone to a device
// that was switched off. They have QoS 1, so the client expects nothing more.
func (o *outbox) dropExpiredRepeatsLocked() {
	for i := len(o.inFlight) - 1; i >= 0; i-- {
		d := &o.inFlight[i]
		if d.unsent && d.Command.expired() {
			o.discardLocked(d)
			o.inFlight = slices.Delete(o.inFlight, i, i+1)
		}
	}
}
