package node

import (
	"context"
	"fmt"

	"github.com/sluicemq/sluice/cmd/internal/resources"
)

// openPprof binds the listener for runtime profiles, if the options ask for one.
func (n *Node) openPprof() error {
	if !n.options.Pprof.IsValid() {
		return nil
	}
	listener, err := n.trackedNetwork().Listen(n.options.Pprof.String())
	if err != nil {
		return fmt.Errorf("profiles: %w", err)
	}
	n.addListener(Pprof, listener.Addr().String())
	n.supervisor.add("profiles", func(ctx context.Context) error { return resources.ServeProfiles(ctx, listener) })
	return nil
}
