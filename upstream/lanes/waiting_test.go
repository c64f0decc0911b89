package lanes

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/streams"
)

// The responses of a webhook that are no status.
const noResponse, closesConnection = 1, 2

// startWithWebhook starts the site with the HTTP driver. The server gives messages with the key "bad" a response that
// the caller can change.
func (s *site) startWithWebhook(status int) *atomic.Int64 {
	network, response := memnet.New(), new(atomic.Int64)
	response.Store(int64(status))
	listener, err := network.Listen("127.0.0.1:80")
	s.must(err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		time.Sleep(time.Millisecond)
		switch status := int(response.Load()); {
		case !bytes.Contains(body, []byte("bad")), status == http.StatusOK:
		case status == noResponse:
			<-r.Context().Done()
		case status == closesConnection:
			panic(http.ErrAbortHandler)
		default:
			http.Error(w, "not this one", status)
		}
	})}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(time.Second)
	})
	sender, err := httpdriver.New(httpdriver.Options{URL: "http://127.0.0.1/write", Network: network})
	s.must(err)
	s.tune(func(u *Upstream) { u.Sender = sender })
	s.settings.Rules[0].Body = "{property.k}"
	s.start()
	core := s.plan.Load().schedulers["core"]
	core.deliveries = core.sender.Load().Sender.(interface{ Ledger() *forward.Ledger }).Ledger()
	return response
}

func (s *site) drainWithin(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	_, err := s.Drain(ctx, "core")
	return err
}

func TestWaitingMessageIsNamedAndSkipped(t *testing.T) {
	fixture.Slow(t)
	for status, mayBeStored := range map[int]bool{400: false, 403: false, 429: false, 500: true, 504: true, noResponse: true, closesConnection: true} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.startWithWebhook(status)
				s.put("a|b", "good", 1)
				s.put("a|b", "bad", 1)
				pass(5 * time.Second)
				for _, p := range s.Status().Problems() {
					want(t, "command after a few seconds", p.Command, "")
				}
				pass(3 * time.Minute)
				problems := s.Status().Problems()
				want(t, "problems", len(problems), 1)
				wantSubstrings(t, problems, "topic a|b, queue 0, offset 1", "sluice upstream skip core --topic 'a|b' --queue 0 --offset 1")
				if status >= http.StatusBadRequest {
					wantSubstrings(t, problems, "not this one")
				}
				want(t, "may be stored", s.mustSkip("a|b", 1).MayBeStored, mayBeStored)
				u := s.Status().Upstreams[0]
				want(t, "state", u.State, Online)
				want(t, "reported", slices.ContainsFunc(u.Sender.Ranges, func(r forward.Range) bool { return r.Cause == forward.CauseSkipped }), mayBeStored)
				s.put("a|b", "good", 3)
				pass(time.Second)
				want(t, "forwarded", s.lane("a|b").Forwarded, 4)
			})
		})
	}
}

func TestWaitingEndsWithTheMessage(t *testing.T) {
	for _, how := range []string{"delivered", "expired", "discarded", "failed over"} {
		simulate(t, func(t *testing.T, s *site) {
			response := s.startWithWebhook(http.StatusBadRequest)
			s.put("t", "bad", 1)
			pass(time.Minute)
			want(t, "waiting", s.Status().Upstreams[0].Waiting.Count, 1)
			switch how {
			case "delivered":
				response.Store(http.StatusOK)
			case "expired":
				s.locked(func() { s.floor = 1 })
			case "discarded":
				_, err := s.Discard(t.Context(), "core", false)
				s.must(err)
			default:
				s.add("spare")
				s.settings.Rules[0].Failover = []string{"spare"}
				s.reload()
			}
			pass(time.Minute)
			u := s.Status().Upstreams[0]
			want(t, "waiting once "+how, u.Waiting.Count, 0)
			want(t, "online once "+how, u.State == Online, how != "failed over")
		})
	}
}

func TestWaitingQueuesMakeOneProblem(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startWithWebhook(http.StatusBadRequest)
		for i := range 12 {
			s.put(fmt.Sprint("t", i), "bad", 1)
		}
		pass(5 * time.Minute)
		status := s.Status()
		want(t, "count", status.Upstreams[0].Waiting.Count, 12)
		want(t, "listed", len(status.Upstreams[0].Waiting.Messages), maxWaiting)
		want(t, "problems", len(status.Problems()), 1)
	})
}

func TestDrainNamesAWaitingMessage(t *testing.T) {
	fixture.Slow(t)
	for _, status := range []int{400, 429, 500, closesConnection} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				response := s.startWithWebhook(status)
				s.put("t", "good", 1)
				s.put("t", "bad", 3)
				s.put("u", "good", 100)
				began := time.Now()
				wantSubstrings(t, s.drainWithin(2*time.Minute), "core is not drained", "skip core --topic t --queue 0 --offset 1")
				want(t, "backlog of the other topic", s.lane("u").Backlog, 0)
				want(t, "exhausted", s.Status().Upstreams[0].Waiting.ExhaustedAt.After(began), true)
				pass(3 * time.Second)
				wantSubstrings(t, s.drainWithin(30*time.Second), "--offset 1")
				response.Store(http.StatusOK)
				s.must(s.drainWithin(time.Minute))
			})
		})
	}
}

func TestDrainKeepsWaitingWhileThereIsMoreToTry(t *testing.T) {
	for _, more := range []string{"a later message", "a failover upstream", "the end of a brief fault"} {
		simulate(t, func(t *testing.T, s *site) {
			if more == "a failover upstream" {
				s.add("spare")
				s.settings.Rules[0].Failover = []string{"spare"}
			}
			response := s.startWithWebhook(http.StatusInternalServerError)
			s.put("t", "bad", 1)
			switch more {
			case "a later message":
				s.put("t", "bad", 1)
				pass(time.Minute)
				s.put("t", "good", 1)
			case "the end of a brief fault":
				time.AfterFunc(2*time.Second, func() { response.Store(http.StatusOK) })
			}
			want(t, "error with "+more, s.drainWithin(5*time.Minute), nil)
		})
	}
}

func TestSkipSendsNoOldValueAfterAProbe(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.LatestWins}
		response := s.startWithWebhook(http.StatusBadRequest)
		s.putKeys("t", "bad", 20)
		pass(time.Minute)                              // from now on, a probe takes the newest message
		s.put("t", "good", 5, mqttprops.Response, "r") // requests, which no sweep skips
		for s.Status().Upstreams[0].LastAccepted.IsZero() {
			pass(time.Second)
		}
		s.mustSkip("t", 0)
		response.Store(http.StatusOK)
		s.drained()
		want(t, "superseded", s.lane("t").Superseded, 4)
	})
}
