package forward

import (
	"iter"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// Local is what the driver of an MQTT upstream needs to know of the spool and of the MQTT input. Its methods take no
// lock that is held while a sender is called.
type Local interface {
	// Age returns how long the record at a log offset has certainly been stored.
	Age(logOffset int64) time.Duration
	// BacklogStart returns a log offset below which no message waits for the upstream.
	BacklogStart() int64
	// Retained returns the retained messages that the site itself has published, as the upstream's routes would send
	// them. Their PhysicalOffset is 0 if it is not known. The result is nil without an MQTT input.
	Retained() iter.Seq[*message.Message]
}

// UseLocal sets the result of Local.
func (l *Ledger) UseLocal(local Local) { l.local.Store(&local) }

// Local returns the local end of the ledger's upstream. Without a spool, that has nothing.
func (l *Ledger) Local() Local {
	if local := l.local.Load(); local != nil {
		return *local
	}
	return noSpool{}
}

type noSpool struct{}

func (noSpool) Age(int64) time.Duration              { return 0 }
func (noSpool) BacklogStart() int64                  { return 0 }
func (noSpool) Retained() iter.Seq[*message.Message] { return nil }
