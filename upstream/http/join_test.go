package http

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// relayedWith returns n requests that go to the paths in turn. format takes the number of each.
func relayedWith(n int, format string, paths ...string) []message.Message {
	ms := relayedTo(slices.Repeat(paths, n)[:n]...)
	for i := range ms {
		ms[i].Body = fmt.Appendf(nil, format, i)
	}
	return ms
}

// slowly serves one request at a time, each after a round trip that makes joining worthwhile.
func slowly(respond func(http.ResponseWriter, received)) func(http.ResponseWriter, received) {
	var mu sync.Mutex
	return func(w http.ResponseWriter, r received) {
		time.Sleep(slowResponse)
		mu.Lock()
		defer mu.Unlock()
		respond(w, r)
	}
}

func TestRequestsAreJoinedOnlyWhereThatHelps(t *testing.T) {
	quick := respondWith(http.StatusNoContent)
	for name, c := range map[string]struct {
		respond           func(http.ResponseWriter, received)
		backlog, blockKey bool
		maxBytes, want    int
	}{
		"a quick server": {respond: quick, want: 10},
		"a backlog":      {respond: quick, backlog: true, want: 1},
		"a slow server":  {respond: slowly(quick), want: 2},
		"a size limit":   {respond: quick, backlog: true, maxBytes: 32, want: 3},
		"block-key":      {respond: quick, backlog: true, blockKey: true, want: 10},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			s, b := newServer(t, c.respond), forwardtest.Orders(0, relayedWith(10, "t v=1 %d\n", "/write?db=a"))
			b.Backlog, b.KeepKeyOrder = c.backlog, c.blockKey
			_, err := forwardtest.Send(t.Context(), s.driver(Options{MaxBatchBytes: c.maxBytes}), b)
			must(t, err)
			var lines []string
			for _, r := range s.received() {
				lines = slices.AppendSeq(lines, strings.Lines(r.body))
			}
			if len(s.received()) != c.want || len(lines) != 10 || !slices.IsSorted(lines) {
				t.Errorf("%s: %d requests with %q", name, len(s.received()), lines)
			}
		})
	}
}

func TestOnlyTheBadOneOfJoinedRequestsIsRejected(t *testing.T) {
	fixture.Slow(t)
	for _, status := range []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusTooManyRequests, http.StatusInternalServerError} {
		fixture.Bubble(t, func(t *testing.T) {
			stored := map[string][]string{}
			d := newServer(t, slowly(func(w http.ResponseWriter, r received) {
				if strings.Contains(r.body, "077") {
					w.WriteHeader(status)
					return
				}
				stored[r.RequestURI] = slices.AppendSeq(stored[r.RequestURI], strings.Lines(r.body))
			})).driver(Options{})
			dead, waiting := deliver(t, d, relayedWith(200, "t v=1 %03d\n", "/write?db=a", "/write?db=b"))
			a, b := stored["/write?db=a"], stored["/write?db=b"]
			if !slices.Equal(dead, []int64{77}) || waiting > 0 || len(a) != 100 || len(b) != 99 || !slices.IsSorted(a) || !slices.IsSorted(b) {
				t.Errorf("%d: dead letters %v, %d wait, stored %q", status, dead, waiting, stored)
			}
		})
	}
}

func TestPartialSuccessOfJoinedRequestsIsNotRepeated(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var sizes []int
		d := newServer(t, slowly(func(w http.ResponseWriter, r received) {
			sizes = append(sizes, strings.Count(r.body, ",")+1)
			if strings.Contains(r.body, ",77,") {
				_, _ = io.WriteString(w, `{"partialSuccess":{"rejectedLogRecords":1}}`)
			}
		})).driver(Options{})
		dead, waiting := deliver(t, d, relayedWith(1000, `{"resourceLogs":[%d]}`, "/v1/logs"))
		if !slices.Equal(sizes, []int{1, 512, 487}) || !slices.Equal(dead, []int64{1}) || waiting > 0 {
			t.Errorf("requests of %v; %d dead letters, %d wait", sizes, len(dead), waiting)
		}
	})
}

// A head is Prometheus with one series, and without a window for late samples.
type head struct {
	oldest  int // that it accepts
	samples []int
}

// oneSample has four digits in place of a sample's fields.
const oneSample, sampleBytes = "\x0a\x09\x0a\x01a\x12\x04%04d", 11

func (h *head) respond(w http.ResponseWriter, r received) {
	body, _ := snappy.Decode(nil, []byte(r.body))
	samples := h.samples
	for series := range slices.Chunk(body, sampleBytes) {
		sample, _ := strconv.Atoi(string(series[sampleBytes-4:]))
		if sample < h.oldest {
			http.Error(w, "refused", http.StatusBadRequest)
			return
		}
		samples = append(samples, sample)
	}
	h.samples, h.oldest = slices.Compact(samples), slices.Max(samples)
}

func TestLostResponseMakesNoDeadLetterAtPrometheus(t *testing.T) {
	for name, c := range map[string]struct {
		stored, byProxy bool
		failures        int // from the second request on
		expired         int // meanwhile
	}{
		"not stored": {failures: 1}, "stored": {stored: true, failures: 1}, "at a proxy": {stored: true, byProxy: true, failures: 3},
		"also that of the lookup": {stored: true, failures: 3}, "all have expired": {failures: 1, expired: 99},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			h, requests := new(head), 0
			d := newServer(t, slowly(func(w http.ResponseWriter, r received) {
				requests++
				if requests == 1 || requests > 1+c.failures {
					h.respond(w, r)
					return
				}
				if c.stored && requests == 2 {
					h.respond(w, r)
				}
				h.oldest = max(h.oldest, 1+c.expired)
				if !c.byProxy {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(http.StatusGatewayTimeout)
			})).driver(Options{})
			ms := asRemoteWrite(relayedWith(100, oneSample, "/api/v1/write"))
			for i := range ms {
				ms[i].Body = snappy.Encode(nil, ms[i].Body)
			}
			dead, waiting := deliver(t, d, ms)
			if len(dead) != c.expired || waiting > 0 || len(h.samples) != 100-c.expired || requests > 10+2*c.expired {
				t.Errorf("%s: %d samples after %d requests, dead letters %v, %d wait", name, len(h.samples), requests, dead, waiting)
			}
			if c.stored && len(d.Stats().Ranges) > 0 {
				t.Errorf("%s: nothing was repeated, but %+v", name, d.Stats().Ranges)
			}
		})
	}
}

func TestLimitOfRecordsIsRemembered(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		refusals := 0
		d := newServer(t, slowly(func(w http.ResponseWriter, r received) {
			if strings.Count(r.body, "\n") > 100 {
				refusals++
				w.WriteHeader(http.StatusBadRequest)
			}
		})).driver(Options{})
		dead, waiting := deliver(t, d, relayedWith(1000, strings.Repeat("t", 1000)+" v=1 %d\n", "/write?db=a"))
		if len(dead) > 0 || waiting > 0 || refusals != 3 {
			t.Errorf("%d refusals, dead letters %v, %d wait", refusals, dead, waiting)
		}
	})
}

func TestRequestWaitsForAllThatItCouldOverwrite(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		b := forwardtest.Orders(0, relayedWith(5, "%d", "/write?db=a", "/write?db=a&precision=s"))
		for i, measurement := range "tutuu" {
			b.Messages[i].Body = fmt.Appendf(nil, "%c v=%d 0\n", measurement, i)
		}
		b.Backlog = true
		began, rounds := time.Now(), map[string]time.Duration{}
		d := newServer(t, slowly(func(_ http.ResponseWriter, r received) { rounds[r.body] = time.Since(began) / slowResponse })).driver(Options{})
		_, err := forwardtest.Send(t.Context(), d, b)
		must(t, err)
		if !maps.Equal(rounds, map[string]time.Duration{"t v=0 0\nt v=2 0\n": 1, "u v=1 0\nu v=3 0\n": 1, "u v=4 0\n": 2}) {
			t.Errorf("the rounds are %v", rounds)
		}
	})
}
