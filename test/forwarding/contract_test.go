package forwarding

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A contractFault strikes a driver while it has batches in flight. It returns when it has ended.
type contractFault struct {
	name string
	run  func(*contract)
	// loses means that the upstream takes back acknowledged messages, so that no kind can rule out duplicates.
	loses bool
}

var contractFaults = []contractFault{
	{name: "none", run: func(c *contract) { c.produce(100) }},
	{name: "lost-acks", run: func(c *contract) {
		c.link.block(time.Now().Add(3*time.Second), responses)
		c.produce(100)
		time.Sleep(2 * time.Second)
		c.link.disconnect(time.Now())
	}},
	{name: "cut", run: func(c *contract) {
		c.produce(100)
		time.Sleep(c.link.latency + time.Duration(c.rng.Int64N(int64(c.link.latency))))
		c.link.disconnect(time.Now().Add(5 * time.Second))
	}},
	{name: "stall", run: func(c *contract) {
		c.link.block(time.Now().Add(25*time.Second), requests, responses)
		c.produce(100)
		time.Sleep(25 * time.Second)
	}},
	{name: "late-requests", run: func(c *contract) {
		c.link.strand(time.Now().Add(25 * time.Second))
		c.produce(100)
		time.Sleep(26 * time.Second)
	}},
	{name: "repeated-acks", run: func(c *contract) {
		c.link.echo(time.Now().Add(5 * time.Second))
		c.produce(100)
	}},
	{name: "transient-rejection", run: func(c *contract) {
		repair := c.cluster.degrade(c.rng)
		c.produce(400)
		time.Sleep(5 * time.Second)
		repair()
	}},
	{name: "permanent-rejection", run: func(c *contract) {
		c.produce(20)
		c.produceBody(func() int { return 2 * maxBody })
		c.produce(20)
	}},
	{name: "upstream-crash", run: func(c *contract) {
		c.cluster.crashDuring(c.rng, func() { c.produce(100); time.Sleep(3 * c.link.latency / 2) }, 2*time.Second)
	}},
	{name: "sender-crash", run: func(c *contract) {
		c.produce(100)
		time.Sleep(3 * c.link.latency / 2)
		c.crash()
	}},
	{name: "upstream-loss", loses: true, run: func(c *contract) {
		restore := c.cluster.backUp(c.rng)
		c.produce(100)
		c.drain()
		time.Sleep(time.Minute)
		restore()
		c.produce(1)
		c.drain()
		time.Sleep(detectLossWithin)
	}},
}

// TestContract requires of each driver, without a sidecar around it, what its forward.Caps declare.
func TestContract(t *testing.T) {
	fixture.Slow(t)
	for _, k := range kinds {
		for i, fault := range contractFaults {
			if fault.loses && k.hidesLoss || k.modelOnly {
				continue
			}
			t.Run(k.name+"/"+fault.name, func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					c := newContract(t, k, rand.New(rand.NewPCG(uint64(*seeds), uint64(i))))
					c.produce(10)
					c.drain()
					fault.run(c)
					c.produce(10)
					c.drain()
					time.Sleep(5 * time.Second) // for requests whose sender has given up
					c.check(fault)
				})
			})
		}
	}
}

// check compares the upstream's messages with the sources.
func (c *contract) check(fault contractFault) {
	c.stop()
	ranges := c.sender.Stats().Ranges
	reported := func(queue int, offset int64) bool {
		return slices.ContainsFunc(ranges, func(r forward.Range) bool { return r.Source.Queue == queue && r.From <= offset && offset < r.To })
	}
	forgets := c.kind.volatile && fault.name == "sender-crash"
	exact := c.kind.deduplicates && !fault.loses && !forgets
	copies, newest := map[[2]int64]int{}, map[int]int64{}
	for _, r := range c.cluster.stored() {
		var queue int
		var offset int64
		if _, err := fmt.Sscanf(string(r.body[:min(len(r.body), 32)]), "%d/%d ", &queue, &offset); err != nil {
			c.t.Fatalf("the upstream has the body %.32q: %v", r.body, err)
		}
		id := [2]int64{int64(queue), offset}
		switch copies[id]++; {
		case copies[id] > 1 && (exact || !reported(queue, offset)):
			c.t.Errorf("message %v is stored %d times; reported: %t", id, copies[id], reported(queue, offset))
		case copies[id] == 1 && offset < newest[queue] && (c.kind.keepsOrder && !fault.loses || !reported(queue, offset)):
			c.t.Errorf("message %v is stored after offset %d; reported: %t", id, newest[queue], reported(queue, offset))
		}
		newest[queue] = max(newest[queue], offset)
	}
	for queue, q := range c.queues {
		for _, m := range q.messages {
			stored, invalid := copies[[2]int64{int64(queue), m.QueueOffset}] > 0, len(m.Body) > maxBody || isBad(len(m.Body))
			if stored == invalid || q.rejected[m.QueueOffset] != invalid {
				c.t.Errorf("message %d/%d of %d bytes: stored %t, rejected %t", queue, m.QueueOffset, len(m.Body), stored, q.rejected[m.QueueOffset])
			}
		}
	}
	if (fault.name == "none" || exact && c.kind.volatile) && len(ranges) > 0 {
		c.t.Errorf("without a cause, these ranges are reported: %+v", ranges)
	}
	if deduplicates := c.caps.Dedup != forward.DedupNone; deduplicates != (c.kind.deduplicates && !c.kind.volatile) {
		c.t.Errorf("the driver declares %+v", c.caps)
	}
}
