package edgerole

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// unpaced is the network of a sidecar that does not know fleet.FieldRate.
type unpaced struct{ sockets.Network }

func (n unpaced) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return unpacedConn{conn}, nil
}

type unpacedConn struct{ net.Conn }

func (c unpacedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	copy(p, bytes.ReplaceAll(p[:n], []byte(fleet.FieldRate), []byte(strings.ToLower(fleet.FieldRate))))
	return n, err
}

type rateCase struct {
	rate, size int64
	older      bool
	unmeasured bool // the edge has had no acknowledgement yet
	oneQueue   bool
}

func TestAnEdgeOverItsRateKeepsItsBacklog(t *testing.T) {
	fixture.Slow(t)
	for name, tt := range map[string]rateCase{
		"two groups":            {rate: 4000, size: 2000, unmeasured: true},
		"large messages":        {rate: 4000, size: 40_000},
		"older":                 {rate: 4000, size: 2000, older: true, oneQueue: true},
		"older, just started":   {rate: 20_000, size: 5000, older: true, unmeasured: true},
		"older, large messages": {rate: 15_000, size: 60_000, older: true, oneQueue: true},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) { testRate(t, tt) })
		})
	}
}

func testRate(t *testing.T, tt rateCase) {
	rate, size := tt.rate, tt.size
	const downlink = "sidecar.downlinks.in={upstream: core, from: commands, to: in}"
	var c *core
	var s *shop
	if tt.older {
		c = startCore(t)
		network := c.enroll(identity("a")).(tunnels)
		s = c.runShop(unpaced{network}, network.Network, t.TempDir(), downlink, directUpstream, "sidecar.edge_id=a")
	} else {
		c = startCluster(t)
		s = c.joinShop(identity("a"), downlink)
	}
	c.admin.wantSends(protocol.Success, "commands")
	if !tt.unmeasured {
		s.send("orders0", "first")
	}
	time.Sleep(time.Minute)
	before := c.listed("a").Messages
	c.update(enroll.Update{Rate: &rate}, "a")
	time.Sleep(time.Second)
	random, body, total := rand.NewChaCha8([32]byte{}), make([]byte, size), 400*rate/size
	for i := range total {
		_, _ = random.Read(body) // it cannot fail
		if tt.oneQueue {
			s.send("orders0", string(body), client.WithOrderingKey("key"))
		} else {
			s.send(fmt.Sprint("orders", i%3), string(body))
		}
		synctest.Wait() // the forwarders do not race with the producer
	}
	const seconds = 160
	inFlight := 128<<10 + 16*size // two initial windows, or a message for each of their batches
	if tt.older {
		inFlight += 60 * rate // its window can grow with the delay of acknowledgements, which is at most a minute
	}
	for elapsed := int64(0); elapsed < seconds; elapsed += 5 {
		if got := c.listed("a").Bytes; got > elapsed*rate+inFlight {
			t.Fatalf("%d bytes after %d s", got, elapsed)
		}
		if r := s.after(5 * time.Second); r.Status != storestatus.OK {
			t.Fatalf("the edge is %s: %q", r.Status, r.Problems)
		}
	}
	e := c.listed("a")
	if e.Bytes < seconds*rate*8/10 || !e.Limited || e.NeedsAttention() || e.State != fleet.Online {
		t.Errorf("%d bytes are due; listed as %+v", seconds*rate, e)
	}
	c.admin.wantSends(protocol.Success, "commands")
	if d := s.after(time.Second).Downlinks[0]; d.Stored != 2 {
		t.Errorf("the downlink is %+v", d)
	}
	c.update(enroll.Update{Rate: new(int64(0))}, "a")
	r := s.after(fleet.MinInterval + time.Second) // an edge that waits out a large message learns it from a report
	e = c.listed("a")
	if r.Backlog != 0 || e.Messages != before+total || e.Bytes > total*(size+300) || e.Limited || strings.Contains(s.Log.String(), "does not take messages") {
		t.Errorf("backlog %d of %d; listed as %+v", r.Backlog, total, e)
	}
}
