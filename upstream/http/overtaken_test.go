package http

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// A documentStore is a bulk API that lists the writes which it has applied, as "ACTION ID VALUE".
type documentStore struct {
	fails func(write string) bool

	mu      sync.Mutex
	applied []string
}

func (s *documentStore) respond(w http.ResponseWriter, r received) {
	request := &httpapi.Request{URL: r.URL, Header: http.Header{}, Body: []byte(r.body)}
	var items []string
	for i, write := range httpapi.Of(request).Writes(request) {
		_, value, _ := strings.Cut(string(httpapi.SplitActions(request.Body)[i].Text), "\n")
		text := strings.TrimSpace(cmp.Or(write.Action, "index") + " " + cmp.Or(write.ID, "-") + " " + value)
		status := http.StatusInternalServerError
		if !s.fails(text) {
			s.mu.Lock()
			s.applied, status = append(s.applied, text), http.StatusOK
			s.mu.Unlock()
		}
		items = append(items, fmt.Sprintf(`{"index":{"status":%d}}`, status))
	}
	_, _ = fmt.Fprintf(w, `{"errors":%t,"items":[%s]}`, strings.Contains(fmt.Sprint(items), "500"), strings.Join(items, ","))
}

// bulkBody returns the request for writes that are separated by commas. The id - leaves the choice to the server.
func bulkBody(writes string) (body []byte) {
	for write := range strings.SplitSeq(writes, ",") {
		words := strings.Fields(write)
		body = fmt.Appendf(body, "{%q:{\"_id\":%q}}\n", words[0], strings.Trim(words[1], "-"))
		if len(words) > 2 {
			body = fmt.Appendf(body, "%s\n", words[2])
		}
	}
	return body
}

func bulkRequests(requests ...string) []message.Message {
	ms := relayedTo(slices.Repeat([]string{"/orders/_bulk"}, len(requests))...)
	for i := range ms {
		ms[i].Body = bulkBody(requests[i])
	}
	return ms
}

// retry sends a dead letter, and returns its rejection or nil.
func retry(t *testing.T, d *Driver, letter message.Message, automatic bool) *forward.RejectedError {
	letter.QueueOffset = time.Now().UnixMicro()
	b := forwardtest.Orders(0, []message.Message{letter})
	b.Source.Track, b.Automatic, b.KeepsContent = 2, automatic, true
	r := d.Start(t.Context(), b).Wait()
	if r.Err != nil && forward.Rejection(r.Err) == nil {
		t.Error(r.Err)
	}
	return forward.Rejection(r.Err)
}

func TestRetryOfADeadLetterUndoesNoLaterWrite(t *testing.T) {
	for name, c := range map[string]struct {
		letter, later       string
		restart, byOperator bool
		retried, stays      string
	}{
		"overwritten":         {letter: "index a 1", later: "index a 2", stays: "index a 1"},
		"deleted":             {letter: "update a 1", later: "delete a", stays: "update a 1"},
		"written again":       {letter: "delete a", later: "create a 2", stays: "delete a"},
		"created, deleted":    {letter: "create a 1", later: "delete a", stays: "create a 1"},
		"one of three":        {letter: "index a 1,index b 1,index - 1", later: "index b 2", retried: "index a 1,index - 1", stays: "index b 1"},
		"another document":    {letter: "index a 1", later: "index b 2", retried: "index a 1"},
		"no id":               {letter: "index - 1", later: "index a 2", restart: true, retried: "index - 1"},
		"a creation":          {letter: "create a 1", later: "index b 2", restart: true, retried: "create a 1"},
		"unknown":             {letter: "index a 1", later: "index b 2", restart: true, stays: "index a 1"},
		"an operator's order": {letter: "index a 1", later: "index a 2", byOperator: true, retried: "index a 1"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			store := &documentStore{fails: func(write string) bool { return strings.Contains(c.letter, write) }}
			s := newServer(t, store.respond)
			d, ms := s.driver(Options{}), bulkRequests(c.letter, "index - 2", c.later)
			if dead, waiting := deliver(t, d, ms); !slices.Equal(dead, []int64{0}) || waiting > 0 {
				t.Fatalf("%s: dead letters %v, %d wait", name, dead, waiting)
			}
			if c.restart {
				d = s.driver(Options{})
			}
			store.applied, store.fails = nil, func(string) bool { return false }
			rejection := retry(t, d, ms[0], !c.byOperator)
			if got := strings.Join(store.applied, ","); got != c.retried || (rejection != nil) != (c.stays != "") {
				t.Fatalf("%s: the retry has written %q, and ended with %v", name, got, rejection)
			}
			if rejection == nil {
				return
			}
			kept := rejection.Content.Of(&ms[0]).Body
			if string(kept) != string(bulkBody(c.stays)) || rejection.Retry || !strings.HasPrefix(rejection.Reason, conflictWarning) {
				t.Errorf("%s: the letter has %q, with %+v", name, kept, rejection)
			}
		})
	}
}

// Writes fail at random, so later ones pass them as probes, in joined requests, in raw batches and within one request.
func TestNoDocumentEverGoesBack(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(40) {
		fixture.Bubble(t, func(t *testing.T) {
			rng, raw, count := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0, 0
			requests := make([]string, 30)
			for i := range requests {
				var writes []string
				for range max(rng.IntN(6)-2, 1) {
					writes, count = append(writes, fmt.Sprintf("index %d %d", rng.IntN(8), count)), count+1
				}
				requests[i] = strings.Join(writes, ",")
			}
			ms, o := bulkRequests(requests...), Options{}
			if raw {
				o = Options{URL: "/orders/_bulk", Raw: true}
				for i := range ms {
					ms[i].Properties = nil
				}
			}
			store := &documentStore{fails: func(string) bool { return rng.IntN(4) == 0 }}
			dead, waiting := deliver(t, newServer(t, slowly(store.respond)).driver(o), ms)

			newest := map[string]int{}
			for _, write := range store.applied {
				words := strings.Fields(write)
				value, _ := strconv.Atoi(words[2])
				if value < newest[words[1]] {
					t.Errorf("seed %d: %q follows the value %d", seed, write, newest[words[1]])
				}
				newest[words[1]] = value
			}
			for i, request := range requests {
				missing := slices.ContainsFunc(strings.Split(request, ","), func(write string) bool { return !slices.Contains(store.applied, write) })
				if missing != slices.Contains(dead, int64(i)) || waiting > 0 {
					t.Errorf("seed %d: request %d lacks a write: %t; dead letters %v, %d wait", seed, i, missing, dead, waiting)
				}
			}
		})
	}
}

func TestLaterWriteWaitsForARetryInFlight(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		store := &documentStore{fails: func(write string) bool { return write == "index a 1" }}
		d, ms := newServer(t, store.respond).driver(Options{}), bulkRequests("index a 1", "index b 1", "index a 2")
		deliver(t, d, ms[:2])
		store.fails = func(write string) bool {
			if write == "index a 1" {
				time.Sleep(time.Second)
			}
			return false
		}
		var retrying sync.WaitGroup
		retrying.Go(func() { _ = retry(t, d, ms[0], true) }) // the writes show its outcome
		synctest.Wait()
		deliver(t, d, ms[2:])
		retrying.Wait()
		if want := []string{"index b 1", "index a 1", "index a 2"}; !slices.Equal(store.applied, want) {
			t.Errorf("got %q", store.applied)
		}
	})
}

func TestHistoryDoubtsWhatItHasForgotten(t *testing.T) {
	h, _ := newWriteHistory(forward.Storage{})
	h.watch(queue{}, 0)
	for offset := range int64(maxWrites + 1) {
		h.record("", httpapi.Write{Action: "index", Index: "orders", ID: strconv.FormatInt(offset, 10)}, offset)
	}
	other := httpapi.Write{Action: "index", Index: "orders", ID: "other"}
	if !h.mayBeOvertaken(queue{}, other, 0) || h.mayBeOvertaken(queue{}, other, maxWrites/2) || len(h.recent)+len(h.older) > 2*maxWrites {
		t.Errorf("it has forgotten up to %d, and has %d entries", h.forgottenTo, len(h.recent)+len(h.older))
	}
}
