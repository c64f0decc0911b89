package forwarding

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A host runs a node on a disk whose power can be cut.
type host struct {
	t       *testing.T
	name    string
	network sockets.Network
	loader  configs.Loader
	log     io.Writer
	dir     string // what the next start opens

	*nodetest.Process
	disk *faultfs.FS
	plug *plug
	stop func()
}

func newHost(t *testing.T, name string, network sockets.Network, loader configs.Loader) *host {
	h := &host{t: t, name: name, network: network, loader: loader, log: io.Discard, dir: t.TempDir(), stop: func() {}}
	t.Cleanup(func() { h.stop() })
	return h
}

func (h *host) start() {
	var err error
	h.disk, err = faultfs.New(h.dir)
	must(h.t, err)
	h.disk.SetFree(500e9)
	h.plug = &plug{Network: h.network, log: h.log}
	if *showLog {
		h.plug.log = io.MultiWriter(h.log, h.t.Output())
	}
	loader := h.loader
	loader.Set = append([]string{"data=" + h.dir}, loader.Set...)
	n, err := nodetest.Open(nodetest.ProcessOptions{Loader: loader, Network: h.plug, FS: h.disk, DirectoryFS: h.plug.openDirectory, Log: h.plug})
	if err != nil {
		h.t.Fatalf("cannot start %s: %v", h.name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	h.Process, h.stop = n, sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			h.t.Errorf("%s failed: %v", h.name, err)
		}
	})
}

// snapshot returns a directory with what a power cut would leave now.
func (h *host) snapshot(rng *rand.Rand) string {
	dir := filepath.Join(h.t.TempDir(), "data")
	must(h.t, h.disk.Crash(rng, dir))
	return dir
}

// cutPowerDuring cuts the power after a random number of file operations of work, or else at its
// end. It leaves the host stopped.
func (h *host) cutPowerDuring(rng *rand.Rand, work func()) {
	dir, sectors := filepath.Join(h.t.TempDir(), "data"), rand.New(rand.NewPCG(rng.Uint64(), 0))
	cut := sync.OnceValue(func() error {
		h.plug.pull() // first, so that no peer learns of anything that the copy lacks
		return h.disk.Crash(sectors, dir)
	})
	at := h.disk.Ops() + rng.IntN(4<<rng.IntN(6))
	h.disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.N >= at {
			_ = cut() // checked below
		}
		return nil
	})
	work()
	must(h.t, cut())
	h.stop()
	h.dir = dir
}

// A plug carries the connections and the log of one run of a node. Once it is pulled, the node has no
// effect on the world.
type plug struct {
	sockets.Network
	log    io.Writer
	pulled atomic.Bool

	mu    sync.Mutex
	conns []net.Conn
}

func (p *plug) pull() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pulled.Store(true)
	for _, conn := range p.conns {
		_ = conn.Close()
	}
}

func (p *plug) Write(line []byte) (int, error) {
	if p.pulled.Load() {
		return len(line), nil
	}
	return p.log.Write(line)
}

func (p *plug) Dial(ctx context.Context, address string) (net.Conn, error) {
	return p.track(p.Network.Dial(ctx, address))
}

func (p *plug) Listen(address string) (net.Listener, error) {
	listener, err := p.Network.Listen(address)
	return pluggedListener{listener, p}, err
}

func (p *plug) track(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pulled.Load() {
		return nil, errors.Join(syscall.ENETDOWN, conn.Close())
	}
	p.conns = append(p.conns, conn)
	return conn, nil
}

type pluggedListener struct {
	net.Listener
	plug *plug
}

func (l pluggedListener) Accept() (net.Conn, error) {
	for {
		if conn, err := l.plug.track(l.Listener.Accept()); !errors.Is(err, syscall.ENETDOWN) {
			return conn, err
		}
	}
}
