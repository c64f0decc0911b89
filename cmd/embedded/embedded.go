// Package embedded runs a sidecar, or any other role, inside a Go program, with the configuration keys of "sluice run".
// The program sends to it with package client, and the sidecar stores and forwards as it does in its own process.
//
// The control socket, "sluice status" and reloading of a changed file work as usual. A node leaves all that belongs
// to the process to the program: signals, systemd's sockets and notifications, and the Go memory limit. It forwards
// only while the program runs, and it needs Linux.
package embedded

import (
	"context"
	"fmt"
	"io"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
)

// Options say where a node finds its configuration. Set overrides Environ, which overrides File. Keys that none of
// them sets have the defaults of "sluice run", which are all roles on fixed ports: set at least roles and data.
// A sidecar without sidecar.upstreams forwards to a name server at 127.0.0.1:9876. Data that a File has run does not
// open without one.
type Options struct {
	File    string    // a YAML file; empty: none
	Environ []string  // for SLUICE_ variables and the file's placeholders, as from os.Environ; nil: none
	Set     []string  // key=value, as for --set
	Log     io.Writer // receives the log in the format of log.format; nil discards it
}

// A Listener names an address of a node, as "sluice run" prints it. The constants are the usual ones.
type Listener string

// Listeners for Node.Addr. A client takes Sidecar or NameServer as its name server.
const (
	Sidecar     = Listener(node.SidecarRocketMQ)
	SidecarHTTP = Listener(node.SidecarHTTP)
	SidecarMQTT = Listener(node.SidecarMQTT)
	NameServer  = Listener(node.Namesrv)
	Broker      = Listener(node.Broker)
	Admin       = Listener(node.Admin)
)

// A Node is a set of running roles. Its methods are safe for concurrent use.
type Node struct {
	node   *node.Node
	stop   context.CancelFunc
	done   chan struct{} // closed when the node has stopped
	result error         // valid once done is closed
}

// Start checks the configuration, recovers the stores, binds the listeners and serves in the background until Close.
// Clients may connect when it returns, except to a replicated role, which serves once it is the master.
// A process may run several nodes with different data directories.
func Start(o Options) (*Node, error) {
	opened, err := node.Open(node.Options{Loader: configs.Loader{File: o.File, Environ: o.Environ, Set: o.Set}, Log: o.Log})
	if err != nil {
		return nil, fmt.Errorf("cannot start the Sluice node: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	n := &Node{node: opened, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(n.done)
		n.result = opened.Run(ctx)
	}()
	return n, nil
}

// Addr returns the host and port of a listener, with the port that was selected for port 0. It returns ""
// if the node does not have the listener.
func (n *Node) Addr(l Listener) string { return n.node.Addr(node.ListenerName(l)) }

// Config returns the configuration in force. The caller must not change it.
func (n *Node) Config() *configs.Config { return n.node.Config() }

// Wait blocks until ctx ends or the node stops. It returns an error only if the node has failed, which a
// program should treat as a service manager would: Start it again, or exit.
func (n *Node) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-n.done:
		return n.result
	}
}

// Close stops the node within 10 s, after a sidecar has forwarded for up to sidecar.drain_on_stop. Messages that
// are left stay on disk for the next Start. Close the node's clients first, so that they can send their buffers.
func (n *Node) Close() error {
	n.stop()
	<-n.done
	return n.result
}
