// Package live holds the broker's settings that requests read each time, because operators can change them while
// the broker runs. Package broker loads, saves and changes them.
package live

import (
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol"
)

// live is what requests look at each time because it may change.
type Settings struct {
	MaxPullMessages atomic.Int64 // most messages in one pull answer
	Permission      atomic.Int32 // what clients may do here at most
	NotifyConsumers atomic.Bool  // groups are told when their members change
	ResetOnBroker   atomic.Bool  // operators' offsets are set by the broker, not by the members of the group
}

func (l *Settings) Readable() bool { return l.Permission.Load()&protocol.PermRead != 0 }

func (l *Settings) Writable() bool { return l.Permission.Load()&protocol.PermWrite != 0 }
