// Package kafkatest has a Kafka cluster in memory, for tests under virtual time. It models partitions, idempotence,
// transactions with fencing and timeouts, and compaction. test/interop runs the driver against the real one.
package kafkatest

import (
	"bufio"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/sockets"
)

// Brokers is the number of brokers. Partitions and transactional ids are spread over them.
const Brokers = 2

// Options configure a Cluster.
type Options struct {
	ID       string
	Host     string   // that the brokers advertise; default 127.0.0.1
	Topics   []string // each has four partitions; others are not created by a producer
	MaxBytes int      // of a record batch; 0: no limit
	// LimitPlain applies MaxBytes to each record's value too, so that compression does not decide what is stored.
	LimitPlain bool
	// Throttle is the time for which a broker reads nothing from a connection after it has responded to a produce request.
	Throttle time.Duration
	// Down is the number of further brokers, which hold replicas of each topic but do not run. As with ZooKeeper, they get no new ones.
	Down int
	// ZooKeeper means that only the controller creates topics. Otherwise any broker passes the request on.
	ZooKeeper bool
}

// A Hook returns the error code for a request, or 0. name is a topic, a setting of a new topic, or a transactional id.
type Hook func(key kmsg.Key, name string) int16

// A CloseRule reports whether a broker closes the connection at a produce request, given its size and its records' values.
type CloseRule func(broker, size int, values [][]byte) bool

// A Clock is the brokers' time, and the timestamps that they accept.
type Clock struct {
	Ahead         time.Duration // of the test's clock
	Before, After int64         // limits in milliseconds, which apply unless both are 0
	Terse         bool          // a refusal does not name the range
}

// A staleBroker has lost its controller. It keeps its view of the cluster, and completes no write.
type staleBroker struct {
	id     int
	topics map[string]*topic
}

// A Cluster is a set of brokers with one state.
type Cluster struct {
	t       testing.TB
	o       Options
	network sockets.Network
	serving sync.WaitGroup

	mu        sync.Mutex
	addresses [Brokers]string
	closers   map[io.Closer]bool // listeners and connections
	state     *state
	hook      Hook
	closes    CloseRule
	clock     Clock
	stale     *staleBroker
	rotation  int // moves all leaders and coordinators
	starts    int32
	fetched   int
	traffic   map[string]int // by client id
}

// Start runs a cluster until the test ends.
func Start(t testing.TB, network sockets.Network, o Options) *Cluster {
	c := &Cluster{t: t, o: o, network: network, closers: map[io.Closer]bool{}, state: newState(), traffic: map[string]int{}}
	if c.o.Host == "" {
		c.o.Host = "127.0.0.1"
	}
	for _, name := range o.Topics {
		c.CreateTopic(name, 4, false)
	}
	for i := range c.addresses {
		c.addresses[i] = "127.0.0.1:0"
	}
	c.Restart()
	t.Cleanup(c.Stop)
	return c
}

func (c *Cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// URL returns the first broker's.
func (c *Cluster) URL() (url string) {
	c.locked(func() { url = "kafka://" + c.addresses[0] })
	return url
}

// Restart starts the stopped brokers.
func (c *Cluster) Restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starts++
	for broker := range c.addresses {
		listener, err := c.listen(c.addresses[broker])
		if err != nil {
			c.t.Fatal(err)
		}
		c.addresses[broker], c.closers[listener] = listener.Addr().String(), true
		c.serving.Go(func() { c.accept(broker, listener) })
	}
}

// Stop closes all listeners and connections. The state stays.
func (c *Cluster) Stop() {
	c.locked(func() {
		for closer := range c.closers {
			_ = closer.Close()
		}
		clear(c.closers)
	})
	c.serving.Wait()
}

// SetHook replaces the hook, which runs while no other request does.
func (c *Cluster) SetHook(h Hook) { c.locked(func() { c.hook = h }) }

// MoveLeaders gives each partition and each transactional id to the next broker.
func (c *Cluster) MoveLeaders() { c.locked(func() { c.rotation++ }) }

// SetCloseRule replaces the rule, which may be nil.
func (c *Cluster) SetCloseRule(r CloseRule) { c.locked(func() { c.closes = r }) }

// SetClock replaces the brokers' clock.
func (c *Cluster) SetClock(clock Clock) { c.locked(func() { c.clock = clock }) }

// CutOff makes a broker stale, and gives its partitions and transactional ids to the next one.
func (c *Cluster) CutOff(broker int) {
	c.locked(func() { c.stale = &staleBroker{broker, maps.Clone(c.state.topics)} })
}

// FetchedBytes returns the size of all records that have been fetched.
func (c *Cluster) FetchedBytes() (bytes int) {
	c.locked(func() { bytes = c.fetched })
	return bytes
}

// Traffic returns the size of a client's requests and their responses.
func (c *Cluster) Traffic(clientID string) (bytes int) {
	c.locked(func() { bytes = c.traffic[clientID] })
	return bytes
}

// BackUp returns a function that restarts the cluster with the present content of some topics, or without any with
// its whole present state.
func (c *Cluster) BackUp(topics ...string) (restore func()) {
	var saved *state
	c.locked(func() { saved = c.state.clone() })
	return func() {
		c.Stop()
		c.locked(func() {
			for _, name := range topics {
				c.state.topics[name] = saved.topics[name]
			}
			if len(topics) == 0 {
				c.state = saved
			}
		})
		c.Restart()
	}
}

func (c *Cluster) accept(broker int, listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		c.locked(func() {
			if !c.closers[listener] {
				_ = conn.Close()
				return
			}
			c.closers[conn] = true
			c.serving.Go(func() { c.serve(broker, conn) })
		})
	}
}

func (c *Cluster) serve(broker int, conn net.Conn) {
	defer c.locked(func() {
		delete(c.closers, conn)
		_ = conn.Close()
	})
	for in := bufio.NewReader(conn); ; {
		frame, err := readFrame(in)
		if err != nil {
			return
		}
		header := kbin.Reader{Src: frame[4:]}
		request := kmsg.RequestForKey(header.Int16())
		request.SetVersion(header.Int16())
		out := kbin.AppendInt32(make([]byte, 4), header.Int32())
		clientID := header.String()
		if request.IsFlexible() {
			kmsg.SkipTags(&header)
			out = append(out, 0)
		}
		if err := request.ReadFrom(header.Src); err != nil {
			c.t.Errorf("malformed %T: %v", request, err)
			return
		}
		if c.closesAt(broker, request, len(frame)) {
			return
		}
		c.locked(func() {
			out = c.handle(broker, request).AppendTo(out)
			c.traffic[clientID] += len(frame) + len(out)
		})
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		if _, err := conn.Write(out); err != nil {
			return
		}
		if request.Key() == kmsg.Produce.Int16() {
			time.Sleep(c.o.Throttle)
		}
	}
}

func (c *Cluster) closesAt(broker int, request kmsg.Request, size int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	produce, ok := request.(*kmsg.ProduceRequest)
	if !ok || c.closes == nil {
		return false
	}
	var values [][]byte
	for _, t := range produce.Topics {
		for _, p := range t.Partitions {
			e, _ := decode(p.Records)
			for _, r := range e.records {
				values = append(values, r.Value)
			}
		}
	}
	return c.closes(broker, size, values)
}

// readFrame returns a request or a response with its length.
func readFrame(in *bufio.Reader) ([]byte, error) {
	length, err := in.Peek(4)
	if err != nil {
		return nil, err
	}
	frame := make([]byte, 4+binary.BigEndian.Uint32(length))
	_, err = io.ReadFull(in, frame)
	return frame, err
}
