package http

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

func withBodies(bodies ...string) []message.Message {
	ms := forwardtest.Spooled(0, len(bodies))
	for i, body := range bodies {
		ms[i].Body = []byte(body)
	}
	return ms
}

func relayedTo(paths ...string) []message.Message {
	ms := forwardtest.Spooled(0, len(paths))
	for i, path := range paths {
		ms[i].SetProperty(httpprops.RelayRequest, "POST "+path)
	}
	return ms
}

func asRemoteWrite(ms []message.Message) []message.Message {
	for i := range ms {
		ms[i].SetProperty(httpprops.ContentType, "application/x-protobuf")
		ms[i].SetProperty(httpprops.ContentEncoding, "snappy")
	}
	return ms
}

// deliver sends as a route does, with probes, for up to 30 minutes. It returns the offsets of the dead letters and how many messages still wait.
func deliver(t *testing.T, d *Driver, ms []message.Message) (dead []int64, waiting int) {
	b := forwardtest.Orders(0, ms)
	b.MayProbe, b.KeepsContent = true, true
	movedAt := time.Now()
	for began := time.Now(); len(b.Messages) > 0 && time.Since(began) < 30*time.Minute; {
		r := d.Start(t.Context(), b).Wait()
		b.Messages, b.Probe = b.Messages[r.Accepted:], r.Probe
		if r.Accepted > 0 || r.Blocked != nil {
			movedAt = time.Now()
		}
		switch {
		case forward.Rejection(r.Err) != nil:
			dead, b.Messages = append(dead, b.Messages[0].QueueOffset), b.Messages[1:]
		case r.Blocked != nil:
			time.Sleep(max(r.Blocked.Pause, forward.RetryAfter(r.Err), time.Millisecond))
		case r.Err != nil:
			time.Sleep(max(forward.RetryAfter(r.Err), time.Second, time.Since(movedAt)/4))
		}
	}
	return dead, len(b.Messages)
}

func TestRawBatchesHaveTheBodiesOneToALine(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, nil)
		ms := withBodies(`{"a": 1}`, "{\"b\": 2}\n", "{}\n{\n  \"c\": \"x y\"\n}\n", "t v=1", "t v=2\nt v=3\n", "\x00\n", "packed", "t v=4")
		ms[6].SetProperty(httpprops.ContentEncoding, "snappy")
		ms[6].SetProperty(httpprops.ContentType, "application/x-protobuf")
		forwardtest.SendAll(t, s.driver(Options{Raw: true, Gzip: true}), ms)
		var got [][3]string
		for _, r := range s.received() {
			got = append(got, [3]string{r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding"), r.body})
		}
		want := [][3]string{
			{typeText, "gzip", "{\"a\": 1}\n{\"b\": 2}\n{}\n{\"c\":\"x y\"}\nt v=1\nt v=2\nt v=3\n"},
			{"application/octet-stream", "gzip", "\x00\n"}, {"application/x-protobuf", "snappy", "packed"}, {typeText, "gzip", "t v=4\n"},
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
	})
}

func TestLinesOfDifferentKindsShareARawBatch(t *testing.T) {
	const action, latin1 = "{\"index\":{}}\n{}", "gr\xfcn"
	for name, c := range map[string]struct {
		bodies          []string
		property, value string // of the second message
		configured      string
		types           []string // of the requests
	}{
		"only JSON":           {bodies: []string{"{}", "{}"}, types: []string{typeLines}},
		"mixed":               {bodies: []string{"{}", "a", "", "\x1b[31mred", "{}"}, types: []string{typeText}},
		"tailed Latin-1":      {bodies: []string{"{}", latin1, "a"}, property: "TAIL_PATH", value: "/a", types: []string{typeText}},
		"syslog with a zero":  {bodies: []string{"{}", "a\x00b", "a"}, property: "SYSLOG_FACILITY", value: "user", types: []string{typeText}},
		"declared as text":    {bodies: []string{"{}", latin1, "a"}, property: httpprops.ContentType, value: "text/plain", types: []string{typeText}},
		"binary":              {bodies: []string{"a", "\x81\xa1t*"}, types: []string{typeText, "application/octet-stream"}},
		"the producer's type": {bodies: []string{"a", "b,c"}, property: httpprops.ContentType, value: "text/csv", types: []string{typeText, "text/csv"}},
		"a configured type":   {bodies: []string{"a", "b,c", "{}"}, property: httpprops.ContentType, value: "text/csv", configured: "x/y", types: []string{"x/y"}},
		"bulk actions":        {bodies: []string{action, "a", action}, types: []string{typeLines, typeText, typeLines}},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			s, ms, o := newServer(t, nil), withBodies(c.bodies...), Options{Raw: true}
			if c.property != "" {
				ms[1].SetProperty(c.property, c.value)
			}
			if c.configured != "" {
				o.Headers = http.Header{"Content-Type": {c.configured}}
			}
			forwardtest.SendAll(t, s.driver(o), ms)
			var types, bodies []string
			for _, r := range s.received() {
				types = append(types, r.Header.Get("Content-Type"))
				bodies = append(bodies, strings.TrimSuffix(r.body, "\n"))
			}
			if !slices.Equal(types, c.types) || strings.Join(bodies, "\n") != strings.Join(c.bodies, "\n") {
				t.Errorf("%s: got %q as %q", name, bodies, types)
			}
		})
	}
}

func TestRelayedRequestsAreReplayedInEveryFormat(t *testing.T) {
	for _, o := range []Options{{}, {Lines: true}, {Raw: true}} {
		fixture.Bubble(t, func(t *testing.T) {
			s, ms := newServer(t, nil), relayedTo("/write?db=theirs&rp=week", "/../admin", "/write?rp=week")
			for i := range ms {
				ms[i].SetProperty(httpprops.RelayHeaders, "Host=other&Authorization=theirs&X_Tenant=theirs&X-Version=2")
				ms[i].SetProperty(httpprops.ContentType, "text/csv")
			}
			o.URL, o.Token, o.Headers = "/base?db=ours", "ours", http.Header{"X-Tenant": {"ours"}}
			dead, _ := deliver(t, s.driver(o), ms)
			if !slices.Equal(dead, []int64{1}) || len(s.received()) != 2 {
				t.Fatalf("dead letters %v after %d requests", dead, len(s.received()))
			}
			for i, r := range s.received() {
				got := fmt.Sprint(r.Host, r.URL, r.Header["Authorization"], r.Header["X-Version"], r.Header["Content-Type"], r.body)
				want := fmt.Sprintf("%s/base/write?db=ours&rp=week [Bearer ours] [2] [text/csv]%05d", serverAddress, 2*i)
				if got != want || strings.Contains(fmt.Sprint(r.Header), "theirs") {
					t.Errorf("got %s with %v", got, r.Header)
				}
			}
		})
	}
}

func TestRemoteWriteKeepsItsOrderAroundRefusedRequests(t *testing.T) {
	fixture.Slow(t)
	const old = 600 // more than make a long run
	for name, c := range map[string]struct {
		paths         []string
		tooOld        int
		dead, waiting int
	}{
		"a run of old samples":  {paths: slices.Repeat([]string{"/write"}, old+100), tooOld: old + 1, dead: old},
		"one path is missing":   {paths: []string{"/logs", "/logs", "/events", "/write", "/write", "/logs", "/write"}, dead: 4},
		"then old samples":      {paths: []string{"/query", "/write", "/write", "/write", "/write"}, tooOld: 3, dead: 3},
		"every path is missing": {paths: []string{"/logs", "/events", "/logs"}, waiting: 3},
		"the path goes missing": {paths: []string{"/write", "/logs", "/logs"}, waiting: 2},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			var stored []string
			s := newServer(t, func(w http.ResponseWriter, r received) {
				switch {
				case r.URL.Path != "/write":
					w.WriteHeader(http.StatusNotFound)
				case r.body > "00000" && r.body < fmt.Sprintf("%05d", c.tooOld):
					http.Error(w, "out of bounds", http.StatusBadRequest)
				default:
					stored = append(stored, r.body)
				}
			})
			dead, waiting := deliver(t, s.driver(Options{}), asRemoteWrite(relayedTo(c.paths...)))
			if len(dead) != c.dead || waiting != c.waiting || len(stored) != len(c.paths)-c.dead-c.waiting || !slices.IsSorted(stored) {
				t.Errorf("%s: %d dead, %d waiting, stored %v", name, len(dead), waiting, stored)
			}
		})
	}
}

func TestGapRecordsNeedAnAddressOfTheirOwn(t *testing.T) {
	for _, c := range []struct {
		o                Options
		status, requests int
		want             error
	}{
		{Options{URL: "/in/{topic}"}, 200, 1, nil}, {Options{URL: "/in?topic={topic}", Lines: true}, 200, 1, nil},
		{Options{URL: "/in/{topic}"}, 404, 1, forward.ErrUnavailable}, {Options{URL: "/write?db={topic}"}, 400, 1, forward.ErrUnwanted},
		{Options{URL: "/in"}, 200, 0, forward.ErrUnwanted}, {Options{URL: "/{topic}/_bulk", Raw: true}, 200, 0, forward.ErrUnwanted},
		{Options{URL: "http://127.0.0.1:1/in"}, 200, 0, forward.ErrUnavailable},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			s := newServer(t, respondWith(c.status))
			r := s.driver(c.o).Start(t.Context(), forward.Batch{Source: forward.Source{Topic: forward.GapTopic}, Messages: withBodies("{}")}).Wait()
			if !errors.Is(r.Err, c.want) || len(s.received()) != c.requests {
				t.Errorf("%s: %v after %d requests", c.o.URL, r.Err, len(s.received()))
			}
		})
	}
}

func TestRelayPathOfASidecarGetsNoGapRecords(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newServer(t, respondWith(http.StatusForbidden, httpforward.HeaderInput, "1")).driver(Options{URL: "/v1/topics/{topic}/relay"})
		r := d.Start(t.Context(), forward.Batch{Source: forward.Source{Topic: forward.GapTopic}, Messages: withBodies("{}")}).Wait()
		if !errors.Is(r.Err, forward.ErrUnwanted) {
			t.Errorf("got %v", r.Err)
		}
	})
}
