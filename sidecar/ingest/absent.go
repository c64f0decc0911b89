package ingest

import (
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
)

// MayReadAbsent is MayRead for a client that was authenticated earlier and has left. It checks that the
// user still exists and has the right, but not the password.
func (d *Door) MayReadAbsent(c Client, topic string) error {
	err := d.mayAbsent(c, topic, rights.Sub)
	if err == nil && d.o.OnRead != nil {
		d.o.OnRead(topic)
	}
	return err
}

// MaySendAbsent is MayReadAbsent for sending.
func (d *Door) MaySendAbsent(c Client, topic string) error { return d.mayAbsent(c, topic, rights.Pub) }

func (d *Door) mayAbsent(c Client, topic string, actions rights.Actions) error {
	users := d.rules.Load().Users
	if _, listed := users[c.User]; len(users) > 0 && !listed {
		return d.deny(errcode.Errorf(protocol.NoPermission, errcode.UserRequired, "the %s input has no user %.64q", d.name, c.User))
	}
	if d.o.Access != nil {
		if err := d.deny(d.o.Access.May(c.User, c.Addr.Addr(), rights.Topic, topic, actions)); err != nil {
			return err
		}
	}
	return nil
}
