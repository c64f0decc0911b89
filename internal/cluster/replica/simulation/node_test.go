package simulation

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/spool"
)

const (
	// restartPause is how long the service manager waits after a process has failed.
	restartPause = time.Second
	// stopLimit is how long a process may take to stop.
	stopLimit = 15 * time.Second
)

// A node is a replica or a controller: its address, its storage, and a service manager that keeps it running.
type node struct {
	sim  *simulation
	name string
	id   int64
	ip   netip.Addr
	// machine is equal for nodes that share their power and their network cable.
	machine int
	// open builds the program of a new process.
	open     func(*process) (run func(context.Context) error, err error)
	released wake.Signal

	mu      sync.Mutex
	holds   int // faults that keep the node down
	process *process
	disk    *memfs.Disk
	raft    *controller.MemoryState // nil for a replica
	// restored is true from the restore of a backup until the replica is in sync.
	restored bool
	// diskHook is the current fault of the disk, or nil.
	diskHook func(memfs.Op) error
}

// A process is one run of a node. The node's mutex guards the fields after exited.
type process struct {
	network *memnet.Host
	fs      *memfs.Mount
	raft    *controller.MemoryState
	cancel  context.CancelFunc
	// ended is closed once the process is killed or has exited, and exited once its goroutines are gone.
	ended, exited chan struct{}

	replica    *replica.Replica
	spool      *spool.Spool // the replica's latest
	controller *controller.Controller
	// mayFail is true once the process has been killed, or has seen its disk fail.
	killed, mayFail bool
}

func (n *node) String() string { return n.name }

func (n *node) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// supervise starts a process whenever there is none and no fault forbids it, until ctx ends.
func (n *node) supervise(ctx context.Context) {
	for ctx.Err() == nil {
		p := n.start(ctx)
		if p == nil {
			n.released.Wait(ctx)
			continue
		}
		<-p.ended
		if p.raft != nil {
			<-p.exited // a killed controller can still write to its state
		}
		var held bool
		if n.locked(func() { held = n.holds > 0 || p.killed }); !held {
			wake.Sleep(ctx, restartPause)
		}
	}
}

func (n *node) start(ctx context.Context) *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.holds > 0 {
		return nil
	}
	p := &process{network: n.sim.site.Boot(n.ip), raft: n.raft, ended: make(chan struct{}), exited: make(chan struct{})}
	p.fs = n.disk.Mount(func(op memfs.Op) error { return n.beforeChange(p, op) })
	ctx, p.cancel = context.WithCancel(ctx)
	n.process = p
	n.sim.background.Go(func() { n.run(ctx, p) })
	return p
}

func (n *node) run(ctx context.Context, p *process) {
	defer close(p.exited)
	defer p.cancel()
	run, err := n.open(p)
	if err == nil {
		err = run(ctx)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case p.killed:
		return
	case p.mayFail:
		n.sim.log.Info("process exited", "node", n, "err", err)
	case err != nil || ctx.Err() == nil:
		n.sim.failf("%s exited: %v", n, err)
	}
	p.network.Kill()
	close(p.ended)
}

func (n *node) beforeChange(p *process, op memfs.Op) error {
	var hook func(memfs.Op) error
	n.locked(func() {
		if !p.killed {
			hook = n.diskHook
		}
	})
	if hook == nil {
		return nil
	}
	err := hook(op)
	n.locked(func() { p.mayFail = p.mayFail || err != nil })
	return err
}

// lastProcess returns a copy of the latest process, which is empty before the first.
func (n *node) lastProcess() (p process) {
	n.locked(func() {
		if n.process != nil {
			p = *n.process
		}
	})
	return p
}

// running is lastProcess, but empty once the process has ended.
func (n *node) running() process {
	if p := n.lastProcess(); !closed(p.ended) {
		return p
	}
	return process{}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// hold applies end to the last process, and keeps the node down until release is called.
func (n *node) hold(end func(*process)) (release func()) {
	n.locked(func() { n.holds++; end(n.process) })
	return func() {
		n.locked(func() { n.holds-- })
		n.released.Notify()
	}
}

// abort ends a process at once, as far as others can tell. The caller holds the mutex.
func (n *node) abort(p *process) {
	p.network.Kill()
	n.disk.Kill()
	p.cancel()
	if !closed(p.ended) {
		p.killed, p.mayFail = true, true
		close(p.ended)
	}
}

func (n *node) kill() (release func()) { return n.hold(n.abort) }

func (n *node) cutPower(seed uint64) (release func()) {
	return n.hold(func(p *process) {
		p.network.PowerOff()
		n.disk.CutPower(rand.New(rand.NewPCG(seed, uint64(n.id))))
		n.abort(p)
	})
}

// stop returns once the process has stopped gracefully.
func (n *node) stop() (release func()) {
	var ended <-chan struct{}
	release = n.hold(func(p *process) { p.cancel(); ended = p.ended })
	select {
	case <-ended:
	case <-time.After(stopLimit):
		n.sim.failf("%s has not stopped within %s", n, stopLimit)
	}
	return release
}

// wipe replaces the storage of a node that is down.
func (n *node) wipe() {
	n.locked(func() {
		if n.disk = memfs.New(); n.raft != nil {
			n.raft = new(controller.MemoryState)
		}
	})
}

func (n *node) currentDisk() (disk *memfs.Disk) {
	n.locked(func() { disk = n.disk })
	return disk
}

// hookDisk installs a fault of the disk until remove is called. It replaces any other.
func (n *node) hookDisk(hook func(memfs.Op) error) (remove func()) {
	n.locked(func() { n.diskHook = hook })
	return func() { n.locked(func() { n.diskHook = nil }) }
}
