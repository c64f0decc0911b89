package sidecar

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/streams"
)

const farRoundTrip = 600 * time.Millisecond

// A farServer is down at first. Then it collects the numbers in its requests, each after a long round trip.
type farServer struct {
	mu           sync.Mutex
	up           bool
	limit        int // of requests at once, or 0
	active, most int
	byPath       map[string][]int
	arrived      []int
}

var markedNumber = regexp.MustCompile(`#(\d+)`)

func (s *farServer) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *farServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	status := http.StatusOK
	s.locked(func() {
		s.active++
		if !s.up {
			status = http.StatusServiceUnavailable
		} else if s.limit > 0 && s.active > s.limit {
			status = http.StatusTooManyRequests
		}
		s.most = max(s.most, s.active)
	})
	time.Sleep(farRoundTrip)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active--
	w.WriteHeader(status)
	if status != http.StatusOK {
		return
	}
	for _, match := range markedNumber.FindAllSubmatch(body, -1) {
		n := sure(strconv.Atoi(string(match[1])))
		s.arrived, s.byPath[r.URL.Path] = append(s.arrived, n), append(s.byPath[r.URL.Path], n)
	}
}

func (s *farServer) arrivals() (numbers []int) {
	s.locked(func() { numbers = slices.Clone(s.arrived) })
	return numbers
}

// startWithRelayedBacklog ends an outage in which n requests have gone to the paths in turn.
func startWithRelayedBacklog(t *testing.T, order streams.Order, n int, paths ...string) (*instance, *farServer) {
	s, listener := &farServer{byPath: map[string][]int{}}, sure(network.Listen("127.0.0.1:0"))
	server := &http.Server{Handler: s}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(farRoundTrip)
	})
	sender := sure(httpdriver.New(httpdriver.Options{URL: "http://" + listener.Addr().String(), Network: network}))
	i := start(t, t.TempDir(), map[string]forward.Sender{"far": sender}, func(s *setup) {
		s.Ingest = allRelayPaths
		u := s.Upstreams["far"]
		u.Limit.Messages, u.FreshShare = 1024, 0.2
		s.Upstreams["far"] = u
		s.Streams.Policies = []streams.Policy{{Name: "all", Topics: []string{"*"}, Order: order}}
	})
	for k := range n {
		i.relayNumber(paths[k%len(paths)], k)
	}
	time.Sleep(5 * time.Second)
	s.locked(func() { s.up, s.most = true, 0 })
	return i, s
}

func (i *instance) relayNumber(path string, n int) {
	status, text := i.post("/v1/topics/t/relay"+path, "application/json", fmt.Sprintf(`{"resourceLogs":["#%d"]}`, n))
	if status/100 != 2 {
		i.t.Fatal(status, text)
	}
}

func TestRelayedBacklogLeavesInFewRoundTrips(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		paths                    []string
		n, perSecond, mostAtOnce int
	}{
		"one signal":    {[]string{"/v1/logs"}, 2000, 200, 1},
		"three signals": {[]string{"/v1/logs", "/v1/traces", "/v1/metrics"}, 2000, 200, 3},
		"unknown API":   {[]string{"/a", "/b"}, 100, 1, 1},
	} {
		bubble(t, func(t *testing.T) {
			_, s := startWithRelayedBacklog(t, streams.OrderQueue, c.n, c.paths...)
			time.Sleep(time.Duration(c.n/c.perSecond) * time.Second)
			s.locked(func() {
				unordered := slices.ContainsFunc(c.paths, func(path string) bool { return !slices.IsSorted(s.byPath[path]) })
				if len(s.arrived) != c.n || s.most != c.mostAtOnce || unordered {
					t.Errorf("%s: %d have arrived, up to %d at once; out of order: %t", name, len(s.arrived), s.most, unordered)
				}
			})
		})
	}
}

func TestUnorderedRequestsUseSeveralConnectionsAndLiveOnesGoFirst(t *testing.T) {
	fixture.Slow(t)
	const backlog = 1000
	for limit, within := range map[int]time.Duration{0: 10 * time.Second, 10: 80 * time.Second} {
		bubble(t, func(t *testing.T) {
			i, s := startWithRelayedBacklog(t, streams.OrderNone, backlog, "/hook")
			s.locked(func() { s.limit = limit })
			time.Sleep(6 * time.Second)
			i.relayNumber("/hook", backlog)
			time.Sleep(3 * farRoundTrip)
			if got := s.arrivals(); !slices.Contains(got, backlog) || len(got) > backlog {
				t.Errorf("limit %d: the live request has not overtaken; %d have arrived", limit, len(got))
			}
			time.Sleep(within)
			got := slices.Sorted(slices.Values(s.arrivals()))
			if len(got) != backlog+1 || len(slices.Compact(got)) != backlog+1 {
				t.Errorf("limit %d: %d have arrived", limit, len(got))
			}
		})
	}
}

func TestStatusNamesTheBatchSizeThatLimitsABacklog(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		i := start(t, t.TempDir(), httpUpstream(startWebhook(t).url), func(s *setup) {
			u := s.Upstreams["up"]
			u.Limit.Bytes = 4 << 10
			s.Upstreams["up"] = u
		})
		for range 1200 {
			i.post("/v1/topics/t/relay/write?db=a", "text/plain", strings.Repeat("t v=1 1\n", 400))
			time.Sleep(100 * time.Millisecond)
		}
		text := fmt.Sprintf("%#v", i.sidecar.Status().Health)
		if !strings.Contains(text, "Raise the upstream's batch.bytes") {
			t.Errorf("the problems are %s", text)
		}
	})
}
