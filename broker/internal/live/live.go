// Package live holds the broker's settings that requests read each time, because operators can change them while
// the broker runs. Package broker loads, saves and changes them.
package live

import (
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol"
)

// Settings are the current values. They are safe for concurrent use, and reading them takes no lock.
type Settings struct {
	MaxPullMessages atomic.Int64 // per pull response
	Permission      atomic.Int32 // brokerPermission: protocol.PermRead and protocol.PermWrite
	NotifyConsumers atomic.Bool  // consumers are notified when the members of their group change
	ResetOnBroker   atomic.Bool  // the broker resets offsets itself, instead of asking the group's consumers to
}

// Readable reports whether the broker permits consuming.
func (s *Settings) Readable() bool { return s.Permission.Load()&protocol.PermRead != 0 }

// Writable reports whether the broker permits sending.
func (s *Settings) Writable() bool { return s.Permission.Load()&protocol.PermWrite != 0 }
