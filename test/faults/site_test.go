//go:build faults

package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

const (
	topic = "readings"
	keys  = 8 // message n has the ordering key n % keys
	door  = "http://127.0.0.1:9801"

	edgeIP, coreIP = "192.0.2.1", "192.0.2.2" // the first two hosts of a network
)

// A site is a sidecar, its upstream, the link between them, and a producer that never rests.
type site struct {
	t               *testing.T
	kind            kind
	edge, core      *netns.Host
	network         *netns.Network
	sidecar, server *harness.Child
	config, disk    string // of the sidecar, of the server
	http            *http.Client
	read            func(ctx context.Context, see func(body []byte)) error

	sent         atomic.Int64
	acknowledged []int64 // the producer's, until it has stopped
	stopSending  func()

	arrived             map[int64]string // on which disk
	newest              [keys]int64
	doubled, outOfOrder int
}

// newSite starts a site. more has further keys of the section sidecar.
func newSite(t *testing.T, k kind, more ...string) *site {
	s := &site{t: t, kind: k, network: netns.New(t, netns.EthernetMTU, *seed), arrived: map[int64]string{}}
	s.edge, s.core = s.network.AddHost(), s.network.AddHost()
	s.http = s.edge.HTTPClient()
	s.config = harness.WriteConfig(t, "sidecar", `
roles: [sidecar]
data: %s
sidecar:
  store: {segment: 16MiB}
  upstreams: {up: {%s, timeout: 3s, backoff: {min: 1s, max: 5s}}}
  routes: [{topics: ["*"], upstream: up}]
  %s
`, t.TempDir(), k.config, strings.Join(more, "\n  "))
	s.newDisk()
	s.startServer()
	s.startSidecar()
	ctx, cancel := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	producer.Go(func() { s.produce(ctx) })
	s.stopSending = func() { cancel(); producer.Wait() }
	t.Cleanup(s.stopSending)
	return s
}

func (s *site) newDisk() { s.disk, s.read = s.t.TempDir(), s.kind.reader(s.t, s.core) }

func (s *site) startServer() {
	s.server = s.core.Launch(func() *harness.Child { return s.kind.start(s.t, s.disk) })
}

func (s *site) startSidecar() {
	s.sidecar = s.edge.Launch(func() *harness.Child { return harness.Launch(s.t, "sidecar", s.config) })
	s.sidecar.Ready(func(context.Context) error { _, err := answered(s.http.Get(door + "/v1/status")); return err })
}

// produce sends a message for each key fifty times a second. What fails is not sent again, so
// that every double is the sidecar's.
func (s *site) produce(ctx context.Context) {
	for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
		var lines bytes.Buffer
		var numbers []int64
		for range keys {
			n := s.sent.Add(1)
			numbers = append(numbers, n)
			fmt.Fprintf(&lines, `{"ordering_key":"%d","body":"%0200d"}`+"\n", n%keys, n)
		}
		if _, err := answered(s.http.Post(door+"/v1/topics/"+topic+"/messages", "application/x-ndjson", &lines)); err == nil {
			s.acknowledged = append(s.acknowledged, numbers...)
		}
	}
}

func answered(r *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", r.Status, text)
	}
	return text, err
}

// see takes in a message that the upstream has.
func (s *site) see(body []byte) {
	n, err := strconv.ParseInt(string(body), 10, 64)
	must(s.t, err)
	switch was := s.arrived[n]; {
	case was == s.disk:
		s.doubled++
	case was == "" && n < s.newest[n%keys]:
		s.outOfOrder++
	}
	s.arrived[n], s.newest[n%keys] = s.disk, max(n, s.newest[n%keys])
}

// await reads the upstream until something is so.
func (s *site) await(what string, is func() bool) {
	s.t.Helper()
	pace := time.Tick(100 * time.Millisecond)
	must(s.t, harness.Eventually(func(ctx context.Context) error {
		<-pace
		if err := s.read(ctx, s.see); err != nil || !is() {
			return fmt.Errorf("waiting for %s: %d of %d have arrived (%v)", what, len(s.arrived), s.sent.Load(), err)
		}
		return nil
	}))
}

// awaitFresh returns when of every key a message has arrived that was sent after the call.
func (s *site) awaitFresh() {
	s.t.Helper()
	now := s.sent.Load()
	s.await("fresh messages", func() bool { return slices.Min(s.newest[:]) > now })
}

// awaitState returns when the sidecar says one of some things about its lane.
func (s *site) awaitState(states ...string) {
	s.t.Helper()
	pace := time.Tick(100 * time.Millisecond)
	must(s.t, harness.Eventually(func(context.Context) error {
		<-pace
		var status struct {
			Lanes []struct{ Topic, State string }
		}
		text, err := answered(s.http.Get(door + "/v1/status"))
		if err := errors.Join(err, json.Unmarshal(text, &status)); err != nil {
			return err
		}
		for _, lane := range status.Lanes {
			if lane.Topic == topic && slices.Contains(states, lane.State) {
				return nil
			}
		}
		return fmt.Errorf("the lane is not %v: %s", states, text)
	}))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
