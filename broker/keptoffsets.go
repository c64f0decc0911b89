package broker

import (
	"context"
	"sync"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/spool"
)

// KeptOffsets are the consumer offsets that a former master could not replicate, for a slave that runs no Standby.
// Its methods are those of a Standby. It loads the master's table only if there are such offsets.
type KeptOffsets struct {
	commits  *offsets.Copy
	reloader *reloader
}

// OpenKeptOffsets reads the offsets in Options.Dir. It uses only Dir, FS, LightQueues and Logger.
func OpenKeptOffsets(o Options, sp *spool.Spool) (*KeptOffsets, error) {
	o.setDefaults()
	options := offsets.Options{Light: o.LightQueues, Logger: o.Logger}
	commits, err := offsets.NewCopy(sp.State().On(o.FS), o.tablePath(slaveOffsetsFile), offsets.Store{Log: sp}, options)
	if err != nil {
		return nil, err
	}
	file, _ := o.offsetsFiles()
	load := func(path string) error {
		if commits.Commits() == nil {
			return nil
		}
		return commits.Reload(path)
	}
	return &KeptOffsets{commits, newReloader(&o, []*tableCopy{{file: file, load: load}})}, nil
}

// Run drops the offsets that the master has taken over, until ctx ends.
func (k *KeptOffsets) Run(ctx context.Context) {
	var reloading sync.WaitGroup
	defer reloading.Wait()
	reloading.Go(func() { k.reloader.run(ctx) })
	k.commits.Run(ctx)
}

// StateChanged is Standby.StateChanged.
func (k *KeptOffsets) StateChanged(name string) { k.reloader.changed(name) }

// Commits is Standby.Commits.
func (k *KeptOffsets) Commits() []byte { return k.commits.Commits() }
