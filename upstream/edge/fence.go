package edge

import (
	"fmt"

	"github.com/sluicemq/sluice/upstream/forward"
)

// Replicate makes senders pass barrier, which returns nil once the slaves have confirmed that this
// sidecar is still their master. Call it before Attach and Ledger.
func (e *Edge) Replicate(barrier func() error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fence = fence{e.table, barrier}
	e.process.MarkReplicated()
}

// fence implements forward.Fence.
type fence struct {
	table   *forward.Table
	barrier func() error
}

func (f fence) AfterClaim() error {
	if err := f.barrier(); err != nil {
		return fmt.Errorf("cannot confirm that this sidecar is still the master; not forwarding: %w", err)
	}
	return nil
}

// BeforeSend tells the two causes of a failed save apart. With a full disk the barrier passes, and
// forwarding continues because it frees space. On a deposed master the barrier fails too.
func (f fence) BeforeSend() error {
	if f.table.Saver.Err() == nil {
		return nil
	}
	return f.AfterClaim()
}
