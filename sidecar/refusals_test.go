package sidecar

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/streams"
)

// An apiServer counts the records that it has stored. A record is a word that begins with #.
type apiServer struct {
	url string

	mu     sync.Mutex
	broken bool // what that means is up to the API
	copies map[string]int
}

func (s *apiServer) store(text string) {
	for _, record := range markedNumber.FindAllString(text, -1) {
		s.copies[record]++
	}
}

// startAPIServer starts a server behind a round trip that makes joining worthwhile.
func startAPIServer(t *testing.T, respond func(*apiServer, http.ResponseWriter, string)) *apiServer {
	listener := sure(network.Listen("127.0.0.1:0"))
	s := &apiServer{url: "http://" + listener.Addr().String(), copies: map[string]int{}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		time.Sleep(200 * time.Millisecond)
		s.mu.Lock()
		defer s.mu.Unlock()
		respond(s, w, string(body))
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	return s
}

func (s *apiServer) setBroken(broken bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = broken
}

// wantOnce checks that so many records are stored, and none twice.
func (s *apiServer) wantOnce(t *testing.T, records int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for record, n := range s.copies {
		if n > 1 {
			t.Fatalf("%s is stored %d times", record, n)
		}
	}
	if len(s.copies) != records {
		t.Fatalf("%d records are stored, want %d", len(s.copies), records)
	}
}

func (i *instance) relay(path, contentType, body string) {
	i.t.Helper()
	if status, text := i.post("/v1/topics/hooks/relay"+path, contentType, body); status/100 != 2 {
		i.t.Fatal(status, text)
	}
}

func (i *instance) letterBodies() (all string) {
	for _, l := range sure(i.sidecar.router.Letters.List(deadletters.Selection{})) {
		all += string(sure(i.sidecar.router.Letters.Show(l.ID)).Body)
	}
	return all
}

func asInfluxDB(s *apiServer, w http.ResponseWriter, body string) {
	if s.store(body); strings.Contains(body, "bad") {
		http.Error(w, `{"error":"partial write: field type conflict dropped=1"}`, http.StatusBadRequest)
	}
}

func asLoki(s *apiServer, w http.ResponseWriter, body string) {
	if !s.broken {
		s.store(body)
	}
	if s.broken || strings.Contains(body, "bad") {
		http.Error(w, "entry too far behind", http.StatusBadRequest)
	}
}

func asCollector(s *apiServer, w http.ResponseWriter, body string) {
	if s.broken && strings.Contains(body, "new") {
		w.WriteHeader(http.StatusInternalServerError)
	} else if s.store(body); strings.Contains(body, "bad") {
		_, _ = io.WriteString(w, `{"partialSuccess":{"rejectedLogRecords":1}}`)
	}
}

func asSplunk(s *apiServer, w http.ResponseWriter, body string) {
	for n, event := range strings.Fields(body) {
		if strings.Contains(event, "bad") {
			http.Error(w, fmt.Sprintf(`{"code":13,"invalid-event-number":%d}`, n), http.StatusBadRequest)
			return
		}
		s.store(event)
	}
}

func asOpenSearch(s *apiServer, w http.ResponseWriter, body string) {
	var items []string
	for pair := range slices.Chunk(strings.Fields(body), 2) {
		switch {
		case strings.Contains(pair[1], "bad"):
			items = append(items, `{"index":{"status":400,"error":{"type":"mapper_parsing_exception"}}}`)
		case strings.Contains(pair[0], "audit") && s.broken:
			items = append(items, `{"index":{"status":403,"error":{"type":"cluster_block_exception"}}}`)
		default:
			s.store(pair[1])
			items = append(items, `{"index":{"status":201}}`)
		}
	}
	_, _ = fmt.Fprintf(w, `{"errors":%t,"items":[%s]}`, strings.Contains(fmt.Sprint(items), "error"), strings.Join(items, ","))
}

// partialAPIs have requests with two good records, and between those one that is given.
var partialAPIs = map[string]struct {
	respond      func(*apiServer, http.ResponseWriter, string)
	path, format string
	namesRecords bool
}{
	"InfluxDB": {asInfluxDB, "/write?db=a", "t v=\"#%d\" 1\nt v=\"%s\" 1\nt v=\"#%d\" 1\n", false},
	"Loki":     {asLoki, "/loki/api/v1/push", `{"streams":[{"values":[["1","#%d"],["1","%s"],["1","#%d"]]}]}`, false},
	"OTLP":     {asCollector, "/v1/logs", `{"resourceLogs":["#%d","%s","#%d"]}`, false},
	"Splunk":   {asSplunk, "/services/collector", `{"event":"#%d"} {"event":"%s"} {"event":"#%d"}`, true},
	"bulk":     {asOpenSearch, "/_bulk", "{\"index\":{}}\n\"#%d\"\n{\"index\":{}}\n\"%s\"\n{\"index\":{}}\n\"#%d\"\n", true},
}

func TestBadRecordsNeitherRepeatNorStopGoodOnes(t *testing.T) {
	fixture.Slow(t)
	for name, api := range partialAPIs {
		for _, places := range []int{1000, 4} {
			t.Run(fmt.Sprint(name, "/", places), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					server := startAPIServer(t, api.respond)
					edge := start(t, t.TempDir(), httpUpstream(server.url), func(s *setup) { s.DeadLetters.MaxMessages = places })
					const requests = 60
					for n := range requests {
						record := fmt.Sprint("bad", n, ".")
						if n == 0 {
							record = "good"
						}
						edge.relay(api.path, "application/json", fmt.Sprintf(api.format, 2*n, record, 2*n+1))
						if n == 0 || n > requests-10 { // the others wait, and are joined
							time.Sleep(time.Second)
						}
					}
					time.Sleep(30 * time.Second)
					server.wantOnce(t, 2*requests)
					report, kept := edge.sidecar.Status(), edge.letterBodies()
					complete := strings.Count(kept, "bad") == requests-1
					if report.Backlog > 0 || complete != (places > requests) || complete != (len(edge.sidecar.router.Streams.Gaps().Gaps) == 0) {
						t.Errorf("%d wait, the gaps are %+v, and the letters have %s", report.Backlog, edge.sidecar.router.Streams.Gaps(), kept)
					}
					if strings.Contains(kept, "#") == api.namesRecords || len(report.Upstreams[0].Sender.Ranges) > 0 {
						t.Errorf("the ranges are %+v, and the letters have %s", report.Upstreams[0].Sender.Ranges, kept)
					}
				})
			})
		}
	}
}

func TestLokiThatRefusesEverythingDestroysNoBacklog(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		api, server := partialAPIs["Loki"], startAPIServer(t, asLoki)
		edge := start(t, t.TempDir(), httpUpstream(server.url), slowRetries(func(s *setup) { s.DeadLetters.MaxMessages = 4 }))
		const requests = 500
		for n := range requests {
			edge.relay(api.path, "application/json", fmt.Sprintf(api.format, 2*n, "good", 2*n+1))
			if n == 0 {
				time.Sleep(time.Second)
				server.setBroken(true)
			}
		}
		time.Sleep(time.Minute)
		server.setBroken(false)
		sure(edge.sidecar.router.Letters.Replay(deadletters.Selection{}))
		time.Sleep(2 * time.Minute)
		sure(edge.sidecar.router.Letters.Replay(deadletters.Selection{}))
		time.Sleep(time.Minute)
		server.wantOnce(t, 2*requests)
	})
}

func TestBlockedIndexHoldsUpNoOtherAndHealsByItself(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		server := startAPIServer(t, asOpenSearch)
		server.setBroken(true)
		edge := start(t, t.TempDir(), httpUpstream(server.url), nil)
		const requests = 300
		for n := range requests {
			edge.relay("/_bulk", "", fmt.Sprintf("{\"index\":{\"_index\":\"audit\"}}\n\"#%d\"\n{\"index\":{}}\n\"#%d\"\n{\"index\":{}}\n\"bad\"\n", 2*n, 2*n+1))
		}
		time.Sleep(time.Minute)
		server.wantOnce(t, requests)
		time.Sleep(5 * time.Minute)
		server.setBroken(false)
		time.Sleep(time.Minute)
		server.wantOnce(t, 2*requests)
		if kept := edge.letterBodies(); strings.Count(kept, "bad") != requests || strings.Contains(kept, "#") {
			t.Errorf("the letters have %s", kept)
		}
	})
}

func TestBadDeployHealsUnlessALateArrivalIsWrong(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		policy streams.Policy
		healed bool
	}{
		"by default": {healed: true}, "within ttl": {streams.Policy{TTL: time.Hour}, true},
		"after ttl": {policy: streams.Policy{TTL: time.Minute}}, "under latest-wins": {policy: streams.Policy{Order: streams.LatestWins}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				server := startAPIServer(t, asCollector)
				server.setBroken(true)
				edge := start(t, t.TempDir(), httpUpstream(server.url), withHookPolicy(c.policy))
				edge.relay("/v1/logs", "application/json", `{"resourceLogs":["#0 new"]}`)
				time.Sleep(time.Second)
				edge.relay("/v1/logs", "application/json", `{"resourceLogs":["#1"]}`)
				time.Sleep(5 * time.Minute)
				server.wantOnce(t, 1)
				server.setBroken(false)
				time.Sleep(time.Minute)
				if !c.healed {
					server.wantOnce(t, 1)
					return
				}
				server.wantOnce(t, 2)
				report := edge.sidecar.Status()
				late := slices.ContainsFunc(report.Upstreams[0].Sender.Ranges, func(r forward.Range) bool {
					return r.Cause == forward.CauseReordered && r.From == 0
				})
				if !late || report.DeadLetters.Messages > 0 {
					t.Errorf("%d dead letters, and the ranges are %+v", report.DeadLetters.Messages, report.Upstreams[0].Sender.Ranges)
				}
			})
		})
	}
}

func TestOneRequestWith401DoesNotStopItsSeries(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		server := startAPIServer(t, func(s *apiServer, w http.ResponseWriter, body string) {
			if strings.Contains(body, "anonymous") {
				w.WriteHeader(http.StatusUnauthorized)
			}
			s.store(body)
		})
		edge := start(t, t.TempDir(), httpUpstream(server.url), nil)
		for _, body := range []string{"#0", "anonymous", "#1", "#2"} {
			edge.relay("/", "", body)
		}
		time.Sleep(time.Minute)
		if server.wantOnce(t, 3); edge.letterBodies() != "anonymous" {
			t.Errorf("the letters have %q", edge.letterBodies())
		}
	})
}

func TestRetriesOutlastAChangedPassword(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		var status atomic.Int32
		status.Store(http.StatusInternalServerError)
		server := startAPIServer(t, func(s *apiServer, w http.ResponseWriter, body string) {
			if body == "#0" && status.Load() != 0 {
				w.WriteHeader(int(status.Load()))
				return
			}
			s.store(body)
		})
		edge := start(t, t.TempDir(), httpUpstream(server.url), slowRetries(func(*setup) {}))
		edge.relay("/", "", "#0")
		edge.relay("/", "", "#1")
		for _, next := range []int32{http.StatusUnauthorized, 0} {
			time.Sleep(2 * time.Minute)
			server.wantOnce(t, 1)
			status.Store(next)
		}
		time.Sleep(time.Minute)
		server.wantOnce(t, 2)
	})
}

func TestManySeriesCostFewRequestsInAnOutage(t *testing.T) {
	fixture.Slow(t)
	for _, status := range []int{http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusUnauthorized} {
		bubble(t, func(t *testing.T) {
			var requests atomic.Int32
			server := startAPIServer(t, func(s *apiServer, w http.ResponseWriter, body string) {
				if requests.Add(1); s.broken {
					w.WriteHeader(status)
					return
				}
				s.store(body)
			})
			edge := start(t, t.TempDir(), httpUpstream(server.url), func(s *setup) {
				up := s.Upstreams["up"]
				up.Backoff = forward.Backoff{}
				s.Upstreams["up"] = up
			})
			for n := range 200 {
				if n == 10 {
					time.Sleep(time.Second)
					server.setBroken(true)
				}
				edge.pushLine("hooks", fmt.Sprint("tenant", n%10), n)
			}
			time.Sleep(10 * time.Minute)
			requests.Store(0)
			time.Sleep(10 * time.Minute)
			if perMinute := requests.Load() / 10; perMinute > 10 {
				t.Errorf("%d: %d requests a minute", status, perMinute)
			}
			if named := edge.sidecar.Status().Upstreams[0].Waiting.Messages; status == http.StatusUnauthorized && len(named) > 0 {
				t.Errorf("after a changed password, the status blames %+v", named)
			}
			server.setBroken(false)
			sure(edge.sidecar.router.Lanes.Drain(t.Context(), "up"))
			server.wantOnce(t, 200)
		})
	}
}

func TestLeftoverOfABatchIsNotTemplatedAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var last string
		server := startAPIServer(t, func(s *apiServer, w http.ResponseWriter, body string) {
			if last = body; s.broken {
				asInfluxDB(s, w, body)
			}
		})
		server.setBroken(true)
		sender := sure(httpdriver.New(httpdriver.Options{URL: server.url + "/write?db=a", Raw: true, Network: network}))
		edge := start(t, t.TempDir(), map[string]forward.Sender{"up": sender}, func(s *setup) { s.Lanes[0].Body = "t v={body}" })
		edge.post("/v1/topics/hooks/messages?split=lines&ordering_key=k", "text/plain", "1\nbad\n3\n")
		time.Sleep(time.Second)
		server.setBroken(false)
		letters := sure(edge.sidecar.router.Letters.Replay(deadletters.Selection{}))
		time.Sleep(time.Second)
		server.setBroken(false)       // its lock orders the read
		at := fixture.Date.UnixNano() // the points keep the times that they had in the batch
		if len(letters) != 1 || last != fmt.Sprintf("t v=1 %d\nt v=bad %d\nt v=3 %d\n", at, at+1000, at+2000) || edge.letterBodies() != "" {
			t.Errorf("%+v are replayed as %q", letters, last)
		}
	})
}
