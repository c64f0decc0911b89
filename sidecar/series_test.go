package sidecar

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/streams"
)

// refusedTenant has characters that a filter or a quotation would take for its own.
const refusedTenant = "it's «noisy»"

// A tenantServer records the numbers in the requests that it has accepted, by their tenant.
type tenantServer struct {
	url string

	mu      sync.Mutex
	numbers map[string][]string
}

// startTenantServer starts a server that responds to refusedTenant with a status.
func startTenantServer(t *testing.T, status int) *tenantServer {
	listener := sure(network.Listen("127.0.0.1:0"))
	s := &tenantServer{url: "http://" + listener.Addr().String(), numbers: map[string][]string{}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		tenant := r.Header.Get("X-Scope-OrgID")
		if tenant == refusedTenant {
			if status == http.StatusTooManyRequests {
				w.Header().Set("Retry-After", "30")
			}
			w.WriteHeader(status)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.numbers[tenant] = append(s.numbers[tenant], markedNumber.FindAllString(string(body), -1)...)
		w.WriteHeader(http.StatusNoContent)
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	return s
}

// want checks that a tenant's first n requests have arrived, in order.
func (s *tenantServer) want(t *testing.T, tenant string, n int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	var want []string
	for i := range n {
		want = append(want, fmt.Sprint("#", i))
	}
	if !slices.Equal(s.numbers[tenant], want) {
		t.Fatalf("the server has %q of %s, want %d", s.numbers[tenant], tenant, n)
	}
}

func (i *instance) pushLine(topic, tenant string, n int, headers ...string) {
	i.t.Helper()
	body := fmt.Sprintf(`{"streams":[{"stream":{"a":"b"},"values":[["1","#%d"]]}]}`, n)
	status, text := i.post("/v1/topics/"+topic+"/relay/loki/api/v1/push", "application/json", body, append(headers, "X-Scope-OrgID", tenant)...)
	if status != http.StatusNoContent {
		i.t.Fatal(status, text)
	}
}

func TestTenantDoesNotWaitForAnothersQuota(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		server := startTenantServer(t, http.StatusTooManyRequests)
		edge := start(t, t.TempDir(), httpUpstream(server.url), nil)
		for n := range 70 {
			edge.pushLine("hooks", refusedTenant, n)
			edge.pushLine("hooks", "quiet", n)
			time.Sleep(time.Second)
			server.want(t, "quiet", n+1)
		}
	})
}

var advisedFilter = regexp.MustCompile(`(?:the filter|and add) «([^»]*)»`)

func TestStatusSaysHowToDropARefusedSeries(t *testing.T) {
	fixture.Slow(t)
	for status, filter := range map[int]string{
		http.StatusUnauthorized: "", http.StatusNotFound: "", http.StatusTooManyRequests: "site IS NULL OR site = 'a'",
	} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				server := startTenantServer(t, status)
				edge := start(t, t.TempDir(), httpUpstream(server.url), slowRetries(func(s *setup) { s.Lanes[0].Filter = filter }))
				const n = 15
				for i := range n {
					edge.pushLine("hooks", refusedTenant, i)
					edge.pushLine("hooks", "quiet", i)
					time.Sleep(10 * time.Second)
				}
				const series = "«/loki/api/v1/push;X-Scope-OrgID=it%27s%20%C2%ABnoisy%C2%BB»"
				report := edge.sidecar.Status()
				waiting, problems := report.Upstreams[0].Waiting.Messages, fmt.Sprintf("%#v", report.Health)
				advice := advisedFilter.FindStringSubmatch(problems)
				if len(waiting) != 1 || waiting[0].Series != series || !strings.Contains(problems, series) || advice == nil {
					t.Fatalf("%+v wait, and the problems are %s", waiting, problems)
				}
				if shown := redact.Quotes(problems); strings.Contains(shown, "noisy") {
					t.Errorf("a user without rights on messages sees %s", shown)
				}

				next := edge.sidecar.Settings()
				next.Lanes = slices.Clone(next.Lanes)
				if next.Lanes[0].Filter = advice[1]; filter != "" {
					next.Lanes[0].Filter = "(" + filter + ") " + advice[1]
				}
				sure(edge.sidecar.Check(next))
				edge.sidecar.Apply(next)
				edge.pushLine("hooks", "quiet", n)
				edge.post("/v1/topics/hooks/relay/", "", "#0")
				time.Sleep(time.Minute)
				server.want(t, "quiet", n+1)
				server.want(t, "", 1)
				report = edge.sidecar.Status()
				if u := report.Upstreams[0]; u.Backlog != 0 || u.Waiting.Count != 0 || report.DeadLetters.Messages != 0 {
					t.Errorf("after the change, the upstream is %+v, with %d dead letters", u, report.DeadLetters.Messages)
				}
			})
		})
	}
}

func TestRequestsOfSeriesAreConfirmedDeduplicatedAndConsumed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		server := startTenantServer(t, 0)
		edge := start(t, t.TempDir(), httpUpstream(server.url), withHookPolicy(streams.Policy{Ack: protocol.LevelUpstream}))
		for _, tenant := range []string{"a", "b", "a", "b"} {
			edge.pushLine("hooks", tenant, 0, "Idempotency-Key", tenant)
			server.want(t, tenant, 1)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var queues []int32
		_ = edge.sidecar.ingest.Follow(ctx, "hooks", nil, ingest.Follower{Deliver: func(batch []message.Message) error {
			for _, m := range batch {
				queues = append(queues, m.QueueID)
			}
			return nil
		}})
		if slices.Sort(queues); !slices.Equal(queues, []int32{4, 5}) {
			t.Errorf("a consumer gets messages of the queues %v", queues)
		}
	})
}
