package forwarding

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	role "github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A clockedEdge is a sidecar whose wall clock can be set, with a ttl of ten minutes. It keeps forwarded messages for an hour.
type clockedEdge struct {
	hostclock.Host
	t       *testing.T
	dir     string
	network *memnet.Network
	link    *link
	cluster cluster
	control *http.ServeMux
	stop    func()
}

func (e *clockedEdge) boot() {
	sp, err := spool.Open(spool.Options{Dir: e.dir, Clock: e.Boot(), SegmentBytes: 1 << 20, MaxMessageBytes: 256 << 10, KeepUnread: true, MaxAge: time.Hour})
	must(e.t, err)
	sender, err := e.cluster.newSender(e.link)
	must(e.t, err)
	s, err := role.New(role.Options{
		Dir: e.dir, HTTP: role.HTTPDoor{Listen: httpInput}, Sockets: sockets.SetOn(e.network),
		Streams:   streams.Settings{Policies: []streams.Policy{{Name: orders, Topics: []string{orders}, TTL: 10 * time.Minute}}},
		Lanes:     []lanerule.Rule{{Topics: []string{orders}, Upstream: "core"}},
		Upstreams: map[string]lanes.Upstream{"core": {Name: "core", Sender: sender}},
	}, sp)
	must(e.t, err)
	e.control = http.NewServeMux()
	s.Mount(e.control)
	stopSpool, stopSidecar := e.run(sp.Run), e.run(s.Run)
	e.stop = func() { stopSidecar(); stopSpool() }
	e.t.Cleanup(e.stop)
}

func (e *clockedEdge) run(part func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = part(ctx) })
	return func() { cancel(); running.Wait() }
}

func (e *clockedEdge) send(bodies ...string) {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return e.network.Dial(ctx, address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	for _, body := range bodies {
		resp, err := client.Post(fmt.Sprintf("http://%s/v1/topics/%s/messages?ordering_key=k", httpInput, orders), "text/plain", strings.NewReader(body))
		must(e.t, err)
		must(e.t, resp.Body.Close())
	}
}

func (e *clockedEdge) wantStored(want ...string) {
	e.t.Helper()
	time.Sleep(40 * time.Second)
	var got []string
	for _, r := range e.cluster.stored() {
		if r.topic == orders || r.topic == "" { // a directory has no topics
			got = append(got, string(r.body))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		e.t.Fatalf("the upstream has %q, want %q", got, want)
	}
}

func TestMessagesThatAWrongClockHasExpiredArriveOnce(t *testing.T) {
	fixture.Slow(t)
	for _, k := range kinds {
		if k.modelOnly {
			continue
		}
		t.Run(k.name, func(t *testing.T) {
			withClockedEdge(t, k, func(e *clockedEdge) {
				e.send("a")
				e.wantStored("a")
				e.link.disconnect(time.Now().Add(3*time.Minute + 10*time.Second))
				e.send("b", strings.Repeat("x", 2*maxBody), "c")
				time.Sleep(3 * time.Minute)
				e.send("d")
				e.stop()
				time.Sleep(10 * time.Second)

				e.Set(72 * time.Hour)
				e.boot()
				e.send("e")
				e.wantStored("a", "e")
				e.Set(7 * time.Minute)
				e.wantStored("a", "d", "e")
				e.stop()

				e.Set(0)
				e.boot()
				e.send("f")
				time.Sleep(2 * time.Minute) // for the oversized message to be blamed, and any false loss to be repaired
				e.wantStored("a", "b", "c", "d", "e", "f")
			})
		})
	}
}
