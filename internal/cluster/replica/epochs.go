package replica

import (
	"slices"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
)

// Epochs returns the epochs of the log, oldest first. It waits for neither the disk nor a peer.
func (r *Replica) Epochs() []wire.Epoch { return slices.Clone(r.meta.get().Epochs) }
