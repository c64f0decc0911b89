//go:build interop

package bench

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// coldKinds are the rows of the table. Each has a downlink, on which nothing is sent.
var coldKinds = []struct {
	name  string
	start func(*site) gateway
	// Who leaves out the unchanged readings, if anyone does.
	byGateway, byProducer bool
}{
	{name: "Sluice, `on_change` and `linger: 1m`", start: joinedWith(coldStreams, coldLinger), byGateway: true},
	{name: "Sluice, `on_change`", start: joinedWith(coldStreams), byGateway: true},
	{name: "Sluice, `linger: 1m`", start: joinedWith(coldLinger)},
	{name: "mosquitto bridge", start: (*site).twoWayBridge},
	{name: "mosquitto bridge, given only the changes", start: (*site).twoWayBridge, byProducer: true},
	{name: "NATS leaf node", start: (*site).twoWayLeaf},
	{name: "NATS leaf node, given only the changes", start: (*site).twoWayLeaf, byProducer: true},
}

// BenchmarkColdStore counts the IP packets of a cold store's link in real time, for all kinds at once.
func BenchmarkColdStore(b *testing.B) {
	p := buildPrograms(b, testbin.NATSServer)
	sites := make([]*site, len(coldKinds))
	gateways := make([]gateway, len(coldKinds))
	for i, kind := range coldKinds {
		s := newSite(b, p)
		s.network.SetBetween([]*netns.Host{s.edge}, []*netns.Host{s.core}, netns.Quality{Delay: coldRoundTrip / 2})
		sites[i] = s
		gateways[i] = kind.start(s)
	}

	began, end := time.Now(), coldWarmUp+*coldWindow
	due := make([]int, len(coldKinds)) // messages that must arrive
	var producers errgroup.Group
	for i, kind := range coldKinds {
		producers.Go(func() error {
			for m := range coldStore(end) {
				if m.unchanged && kind.byProducer {
					continue
				}
				time.Sleep(time.Until(began.Add(m.at)))
				if err := gateways[i].send(m.topic, m.body); err != nil {
					return fmt.Errorf("%s: %w", kind.name, err)
				}
				if !m.unchanged || !kind.byGateway {
					due[i]++
				}
			}
			return nil
		})
	}
	bytesAt := func(at time.Duration) (bytes []float64) {
		time.Sleep(time.Until(began.Add(at)))
		for _, s := range sites {
			bytes = append(bytes, s.linkBytes())
		}
		return bytes
	}
	before := bytesAt(coldWarmUp)
	after := bytesAt(end)
	must(b, producers.Wait())
	if late := time.Since(began) - end; late > *coldWindow/100 {
		b.Errorf("a producer was %s late, so the figures do not hold", late)
	}

	time.Sleep(time.Minute) // for the messages that linger
	fmt.Print("\n| Edge | Messages forwarded | MB a month |\n|---|---|---|\n")
	for i, kind := range coldKinds {
		await(b, "the messages of "+kind.name, func() bool { return gateways[i].arrived() >= due[i] })
		fmt.Printf("| %s | %d | %.0f |\n", kind.name, gateways[i].arrived(), megabytesAMonth(after[i]-before[i], *coldWindow))
	}
}

// joinedWith returns what starts an enrolled edge with these settings. Joining gives it a downlink for commands.
func joinedWith(settings ...string) func(*site) gateway {
	var flags []string
	for _, setting := range settings {
		flags = append(flags, "--set="+setting)
	}
	return func(s *site) gateway { return s.enrolledEdge(flags...) }
}

func (s *site) twoWayBridge() gateway { return s.bridgeWith("topic commands in 1") }

// twoWayLeaf is a leaf node that also mirrors a stream of its hub, so that commands outlast an outage.
func (s *site) twoWayLeaf() gateway {
	l := s.startLeafFor(coldTopics, "2m", jetstream.NoCompression)
	createStream(s.b, l.hub, jetstream.StreamConfig{Name: "C", Subjects: []string{"commands"}})
	fetched := createStream(s.b, l.edge, jetstream.StreamConfig{Name: "M", Mirror: &jetstream.StreamSource{Name: "C", Domain: "core"}})
	_, err := l.hub.Publish(s.b.Context(), "commands", []byte("defrost"))
	must(s.b, err)
	await(s.b, "a command at the leaf node", func() bool { return fetched() == 1 })
	return s.leafGateway(l)
}
