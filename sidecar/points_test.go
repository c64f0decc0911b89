package sidecar

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
)

// A pointServer gets points whose value is their true time, in seconds.
type pointServer struct {
	tellsTime bool

	mu     sync.Mutex
	errors []string // of their timestamps, or "none"
}

func (s *pointServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.tellsTime {
		w.Header()["Date"] = nil
	}
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	for point := range strings.Lines(string(body)) {
		var taken, stamped int64
		if _, err := fmt.Sscanf(point, "t v=%d %d", &taken, &stamped); err != nil {
			s.errors = append(s.errors, "none")
		} else {
			s.errors = append(s.errors, (time.Duration(stamped-taken) * time.Second).Truncate(2*time.Second).String()) // Date has whole seconds
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

func TestPointsWithoutATimeKeepThatOfTheirArrivalThroughAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		wrongBy   time.Duration
		tellsTime bool
		want      string
	}{
		"a right clock":   {want: "0s"},
		"hours ahead":     {wrongBy: 2 * time.Hour, tellsTime: true, want: "0s"},
		"months behind":   {wrongBy: -2000 * time.Hour, tellsTime: true, want: "0s"},
		"never set":       {wrongBy: unsetClock, tellsTime: true, want: "0s"},
		"no date is told": {wrongBy: unsetClock, want: "none"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var host hostclock.Host
				host.Set(c.wrongBy)
				sender := sure(httpdriver.New(httpdriver.Options{URL: "http://" + datedServer + "/write?db=plant&precision=s", Raw: true, Network: network}))
				edge := start(t, t.TempDir(), map[string]forward.Sender{"up": sender}, slowRetries(func(o *setup) {
					o.Spool.Clock, o.DefaultQueues = host.Boot(), 1
				}))
				for range 3 {
					edge.must("readings", fmt.Sprint("t v=", time.Now().Unix()))
					time.Sleep(3 * time.Second)
				}
				points := &pointServer{tellsTime: c.tellsTime}
				server, listener := &http.Server{Handler: points, DisableGeneralOptionsHandler: true}, sure(network.Listen(datedServer))
				go func() { _ = server.Serve(listener) }()
				t.Cleanup(func() { _ = server.Close() })
				time.Sleep(time.Minute)
				points.mu.Lock()
				defer points.mu.Unlock()
				if !slices.Equal(points.errors, []string{c.want, c.want, c.want}) {
					t.Errorf("the times are wrong by %v, want %s", points.errors, c.want)
				}
			})
		})
	}
}
