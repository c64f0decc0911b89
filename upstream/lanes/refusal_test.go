package lanes

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/mqtt"
)

const refuserRoundTrip = 200 * time.Millisecond

// A refusalStyle is a protocol and a way to refuse. The code 0 closes the connection.
type refusalStyle struct {
	protocol string
	code     int
}

var refusalStyles = []refusalStyle{
	{"single", 400}, {"single", 403}, {"single", 429}, {"single", 500}, {"single", 0},
	{"lines", 400}, {"lines", 429}, {"lines", 500}, {"lines", 0}, {"5", 0x83}, {"5", 0x87}, {"3.1.1", 0},
}

// A refuser is a server behind a real driver. It refuses the messages whose key is "bad".
type refuser struct {
	retryAfter atomic.Int32 // seconds, or 0 for no such header

	mu       sync.Mutex
	also     func(body []byte) bool // if not nil, selects further requests to refuse
	stored   []int                  // offsets
	requests int
}

var goodBody = regexp.MustCompile(`~good\w*~(\d+)`)

func (r *refuser) stores(body []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	if r.also != nil && r.also(body) || bytes.Contains(body, []byte("~bad~")) {
		return false
	}
	for _, match := range goodBody.FindAllSubmatch(body, -1) {
		offset, _ := strconv.Atoi(string(match[1]))
		r.stored = append(r.stored, offset)
	}
	return true
}

func everything([]byte) bool { return true }

func (r *refuser) refuse(also func(body []byte) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.also = also
}

func (r *refuser) counts() (distinct, copies, requests int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(slices.Compact(slices.Sorted(slices.Values(r.stored)))), len(r.stored), r.requests
}

func (r *refuser) arrivals() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.stored)
}

func (r *refuser) serve(s *site, style refusalStyle) (forward.Sender, error) {
	network := memnet.New()
	if style.protocol == "5" || style.protocol == "3.1.1" {
		server := mqtttest.Start(s.t, network, mqtttest.Config{Delay: refuserRoundTrip, Judge: func(m mqtttest.Message) mqtttest.Verdict {
			if r.stores(m.Payload) {
				return mqtttest.Verdict{}
			}
			return mqtttest.Verdict{Code: byte(style.code), Close: style.code == 0}
		}})
		return mqtt.New(mqtt.Options{URL: "mqtt://" + server.Address(), Version: style.protocol, Topic: "{property.k}/{offset}", Network: network})
	}
	l, err := network.Listen("127.0.0.1:80")
	s.must(err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		time.Sleep(refuserRoundTrip)
		switch {
		case r.stores(body):
		case style.code == 0:
			panic(http.ErrAbortHandler)
		default:
			if seconds := r.retryAfter.Load(); seconds > 0 {
				w.Header().Set("Retry-After", fmt.Sprint(seconds))
			}
			w.WriteHeader(style.code)
		}
	})}
	go func() { _ = server.Serve(l) }()
	s.t.Cleanup(func() { _ = server.Close(); time.Sleep(refuserRoundTrip) })
	return httpdriver.New(httpdriver.Options{URL: "http://127.0.0.1/write", Lines: style.protocol == "lines", Network: network})
}

func withEachRefuser(t *testing.T, test func(*testing.T, *site, *refuser, refusalStyle)) {
	for _, style := range refusalStyles {
		t.Run(fmt.Sprint(style.protocol, "/", style.code), func(t *testing.T) { withRefuser(t, style, test) })
	}
}

func withRefuser(t *testing.T, style refusalStyle, test func(*testing.T, *site, *refuser, refusalStyle)) {
	simulate(t, func(t *testing.T, s *site) {
		r := new(refuser)
		sender, err := r.serve(s, style)
		s.must(err)
		s.tune(func(u *Upstream) { u.Sender = sender })
		s.settings.Rules[0].Body = "~{property.k}~{offset}"
		s.start()
		test(t, s, r, style)
	})
}

// aboutAMinute is how long bad messages may hold up others.
const aboutAMinute = 80 * time.Second

// awaitBacklog waits until the topic has no backlog, at most for limit.
func awaitBacklog(s *site, limit time.Duration) {
	began := time.Now()
	for s.lane("t").Backlog > 0 && time.Since(began) < limit {
		pass(time.Second)
	}
	s.t.Logf("waited %s for the backlog", time.Since(began))
}

func (r *refuser) require(s *site, after time.Duration, stored, letters int) {
	s.t.Helper()
	pass(after)
	if got, _, _ := r.counts(); got != stored || s.letters.Status().Messages != letters {
		s.t.Fatalf("after %s, %d are stored and %d are letters, want %d and %d: %+v", after, got, s.letters.Status().Messages, stored, letters, s.lane("t"))
	}
}

func TestLongRunOfRefusalsHoldsUpLaterMessagesForAboutAMinute(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, style refusalStyle) {
		s.put("t", "good", 1)
		r.require(s, 5*time.Second, 1, 0)
		const expired = 12_000 // more than there are places for letters
		s.letters.Apply(deadletters.Settings{MaxMessages: 1000})
		s.accept("t", "bad", expired)
		s.put("t", "good", 40)
		awaitBacklog(s, aboutAMinute)
		r.require(s, 0, 41, expired)
		if _, copies, _ := r.counts(); style.code != 0 && copies != 41 {
			t.Errorf("41 messages are stored as %d", copies)
		}
	})
}

func TestMessagesThatAreSetAsideAreTriedButNotForEver(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, _ refusalStyle) {
		for _, bad := range []int{100, 40, 1, 0} {
			s.accept("t", "good", 1)
			s.accept("t", "bad", bad)
		}
		r.require(s, 20*time.Minute, 4, 141)
		_, _, before := r.counts()
		pass(10 * time.Minute)
		if _, _, after := r.counts(); after != before || s.letters.Status().Upstreams[0].Refused != 141 {
			t.Errorf("%d further requests, and the letters are %+v", after-before, s.letters.Status())
		}
	})
}

func TestSettingsThatNeverWorkedKeepTheBacklog(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(_ *testing.T, s *site, r *refuser, _ refusalStyle) {
		s.put("t", "bad", 20)
		r.require(s, 10*time.Minute, 0, 0)
		s.put("t", "good", 3)
		r.require(s, 3*time.Minute, 3, 20)

		s.settings.Rules[0].Body = "~bad~"
		s.reload()
		s.put("t", "good", 20)
		r.require(s, 10*time.Minute, 3, 20)
	})
}

func TestFullDeadLetterStoreDropsNothing(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, style refusalStyle) {
		s.letters.Apply(deadletters.Settings{MaxMessages: 10})
		r.refuse(func(body []byte) bool { return bytes.Contains(body, []byte("goodLater")) })
		s.accept("t", "goodLater", 14)
		s.put("t", "good", 2)
		pass(10 * time.Minute)
		witnesses, _, before := r.counts()
		r.require(s, 10*time.Minute, witnesses, 10)
		want(t, "the store is full", s.letters.Status().Full, true)
		if _, _, requests := r.counts(); style.code == http.StatusBadRequest {
			within(t, "requests in ten minutes", requests-before, 1, 20)
		}
		r.refuse(nil)
		_, err := s.letters.Replay(deadletters.Selection{})
		s.must(err)
		r.require(s, 2*time.Minute, 16, 0)
	})
}

func TestFilteredRouteAdvancesWithEachSingleRequest(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		r := new(refuser)
		sender, err := r.serve(s, refusalStyles[0])
		s.must(err)
		s.tune(func(u *Upstream) { u.Sender = sender })
		s.settings.Rules[0].Body, s.settings.Rules[0].Filter = "~good~{offset}", "k = 'good'"
		s.start()
		s.put("t", "good", 200)
		for range 30 {
			pass(time.Second)
			if stored, _, _ := r.counts(); stored == 0 || s.lane("t").Forwarded != int64(stored) {
				t.Fatalf("%d are stored, and the route is %+v", stored, s.lane("t"))
			}
		}
	})
}
