package reroute

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

const (
	bound     = time.Second // from the new master's start to its first use
	topic     = "orders"
	clientsAt = "127.0.1.1"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// background runs f until stop is called or the test ends.
func background(t *testing.T, f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := f(ctx); err != nil && ctx.Err() == nil {
			t.Errorf("a server has failed: %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// onStore runs the service that open builds on the store in dir.
func onStore(t *testing.T, dir string, open func(*spool.Spool) func(context.Context) error) (stop func()) {
	sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 1 << 20, PackQueues: true})
	must(t, err)
	stopSpool := background(t, sp.Run)
	stopService := background(t, open(sp))
	synctest.Wait()
	return func() { stopService(); stopSpool() }
}

func host(i int) string               { return fmt.Sprint("127.0.0.", i+1) }
func address(i, firstPort int) string { return fmt.Sprint(host(i), ":", firstPort+i) }

// A cluster is a core of three hosts with a name server each, or an edge pair. Its master starts on host 0.
type cluster struct {
	t     *testing.T
	net   *network
	names []string
	dir   string
	edge  bool

	at             int // the master's host
	term           int64
	stopMaster     func()
	stopNameServer []func()
}

func newCore(t *testing.T) *cluster {
	c := &cluster{t: t, net: newNetwork(), dir: t.TempDir(), stopNameServer: make([]func(), 3)}
	for i := range c.stopNameServer {
		c.names = append(c.names, address(i, 9870))
		c.startNameServer(i)
	}
	c.promote(0)
	return c
}

func newEdgePair(t *testing.T) *cluster {
	c := &cluster{t: t, net: newNetwork(), dir: t.TempDir(), edge: true, names: []string{address(0, 9800), address(1, 9800)}}
	c.promote(0)
	return c
}

func (c *cluster) startNameServer(i int) {
	n, err := namesrv.New(namesrv.Options{Listen: c.names[i], Server: remoting.ServerOptions{Network: c.net}})
	must(c.t, err)
	c.stopNameServer[i] = background(c.t, n.Run)
}

// reboot brings back a host that is not the master's.
func (c *cluster) reboot(i int) {
	if !c.edge {
		c.stopNameServer[i]()
		c.startNameServer(i)
	}
	c.net.setSilent(host(i), false)
}

// promote starts the master of the next term on a host.
func (c *cluster) promote(i int) {
	c.at, c.term = i, c.term+1
	if !c.edge {
		c.stopMaster = c.startBroker("broker-a", c.dir, i, 10910, c.term)
		return
	}
	status := replica.Status{Role: replica.Master, State: replica.Serving, Term: c.term}
	c.stopMaster = onStore(c.t, c.dir, func(sp *spool.Spool) func(context.Context) error {
		s, err := sidecar.New(sidecar.Options{
			Dir: c.dir, RocketMQ: sidecar.RocketMQDoor{Listen: c.names[i]}, Sockets: sockets.SetOn(c.net),
			Replication: &sidecar.Replication{Status: func() replica.Status { return status }},
		}, sp)
		must(c.t, err)
		return s.Run
	})
}

func (c *cluster) startBroker(name, dir string, i, firstPort int, term int64) (stop func()) {
	return onStore(c.t, dir, func(sp *spool.Spool) func(context.Context) error {
		b, err := broker.New(broker.Options{
			Name: name, Listen: address(i, firstPort), NameServers: c.names, Dir: dir, AutoCreateTopics: true,
			Network: c.net.from(host(i)), Replication: &broker.Replication{StateVersion: term},
		}, sp)
		must(c.t, err)
		return b.Run
	})
}

// A fault removes the master, and returns after a time without one.
type fault struct {
	name  string
	apply func(*cluster)
}

var faults = []fault{
	{"hand-over", func(c *cluster) {
		c.stopMaster()
		time.Sleep(300 * time.Millisecond)
	}},
	{"closed", func(c *cluster) {
		if !c.edge {
			c.stopNameServer[c.at]()
		}
		c.stopMaster()
		time.Sleep(1700 * time.Millisecond)
	}},
	{"silent", func(c *cluster) {
		c.net.setSilent(host(c.at), true)
		c.stopMaster()
		time.Sleep(time.Second)
	}},
}

// failOver applies a fault and promotes host 1. It returns the time of that.
func (c *cluster) failOver(f fault) time.Time {
	f.apply(c)
	c.promote(1)
	return time.Now()
}

// eachFailOver runs a test for each fault, at a core and at an edge pair.
func eachFailOver(t *testing.T, test func(*testing.T, *cluster, fault)) {
	t.Run("core", func(t *testing.T) { eachFault(t, newCore, test) })
	t.Run("edge", func(t *testing.T) { eachFault(t, newEdgePair, test) })
}

func eachFault(t *testing.T, start func(*testing.T) *cluster, test func(*testing.T, *cluster, fault)) {
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { test(t, start(t), f) }) })
	}
}

// connect returns a client with default options whose name server in use is the one on the master's host.
func (c *cluster) connect() *client.Client {
	cl, _ := c.connectCounting()
	return cl
}

func (c *cluster) connectCounting() (*client.Client, *endpoint) {
	e := c.net.from(clientsAt)
	cl, err := client.New(client.Options{NameServers: c.names, Network: e})
	must(c.t, err)
	background(c.t, cl.Run)
	e.only.Store(new(c.names[c.at]))
	_, err = cl.QueryRoute(c.t.Context(), client.DefaultTopic)
	must(c.t, err)
	e.only.Store(nil)
	return cl, e
}

func (c *cluster) producer(o client.ProducerOptions) *client.Producer {
	o.Group = "shop"
	p, err := c.connect().NewProducer(o)
	must(c.t, err)
	return p
}

// unusedProducer returns a producer whose client has made no request yet. Its timeout outlasts a silent name server.
func (c *cluster) unusedProducer(nameServers []string) *client.Producer {
	cl, err := client.New(client.Options{NameServers: nameServers, Network: c.net.from(clientsAt)})
	must(c.t, err)
	background(c.t, cl.Run)
	p, err := cl.NewProducer(client.ProducerOptions{Group: "shop", Checker: rollsBack, Timeout: 10 * time.Second})
	must(c.t, err)
	return p
}

// send stores a message through a new client.
func (c *cluster) send(body string) {
	_, err := c.producer(client.ProducerOptions{}).Send(c.t.Context(), client.NewMessage(topic, []byte(body)))
	must(c.t, err)
	time.Sleep(30 * time.Millisecond) // a broker registers a new topic within 20 ms
}

// within fails the test unless done has a value at most bound after since.
func within[T any](t *testing.T, since time.Time, what string, done <-chan T) T {
	t.Helper()
	select {
	case v := <-done:
		t.Logf("%s after %v", what, time.Since(since))
		return v
	case <-time.After(bound - time.Since(since)):
		t.Fatalf("%s: not within %v", what, bound)
		panic("unreachable")
	}
}

// createTopic gives the topic four queues at each broker.
func (c *cluster) createTopic(brokers ...string) {
	cl := c.connect()
	for _, addr := range brokers {
		_, err := cl.CallOK(c.t.Context(), addr, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
			Topic: topic, DefaultTopic: client.DefaultTopic, ReadQueueNums: 4, WriteQueueNums: 4,
			Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
		}, nil))
		must(c.t, err)
	}
	time.Sleep(time.Second)
}
