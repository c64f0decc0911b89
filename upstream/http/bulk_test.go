package http

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// An index counts the documents that its bulk API has stored.
type index struct {
	statusOf func(document string) int
	copies   map[string]int
	cut      func() bool // the response ends early
}

func (x *index) respond(w http.ResponseWriter, r received) {
	var items []string
	failed := false
	for pair := range slices.Chunk(strings.Fields(r.body), 2) {
		status, cause := x.statusOf(pair[1]), ""
		if status == http.StatusCreated {
			x.copies[pair[1]]++
		} else {
			failed, cause = true, `,"error":{"type":"an_exception"}`
		}
		items = append(items, fmt.Sprintf(`{"index":{"_index":"readings","_id":"%0100d","status":%d%s}}`, len(items), status, cause))
	}
	body := fmt.Sprintf(`{"took":1,"errors":%t,"items":[%s]}`, failed, strings.Join(items, ","))
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	if x.cut != nil && x.cut() {
		body = body[:10]
	}
	_, _ = io.WriteString(w, body)
}

func indexing(documents ...string) string {
	return "{\"index\":{}}\n" + strings.Join(documents, "\n{\"index\":{}}\n") + "\n"
}

func gzipped(text string) []byte { return httpapi.Encode("gzip", []byte(text)) }

// Each good document is stored, and a second time only within a reported range. Exactly the messages with a bad one become dead letters.
func TestBulkRetriesOnlyWhatHasFailed(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(90) {
		fixture.Bubble(t, func(t *testing.T) {
			rng, lossy := rand.New(rand.NewPCG(seed, 0)), seed%3 == 0
			x := &index{copies: map[string]int{}, cut: func() bool { return lossy && rng.IntN(8) == 0 }, statusOf: func(document string) int {
				if strings.HasPrefix(document, "bad") {
					return http.StatusBadRequest
				}
				return []int{201, 201, 201, 201, 429, 503}[rng.IntN(6)]
			}}
			ms, good, bad := forwardtest.Spooled(0, 30), map[string]int64{}, []int64(nil)
			for i := range ms {
				documents := make([]string, max(rng.IntN(16)-10, 1))
				for j := range documents {
					documents[j] = fmt.Sprintf("%d.%d", i, j)
					if rng.IntN(10) == 0 && i < len(ms)-1 { // a bad message waits for a later one
						documents[j], bad = "bad", append(bad, int64(i))
					} else {
						good[documents[j]] = int64(i)
					}
				}
				ms[i].Body = []byte(indexing(documents...))
				if rng.IntN(10) == 0 {
					ms[i].Body = gzipped(string(ms[i].Body))
					ms[i].SetProperty(httpprops.ContentEncoding, "gzip")
				}
			}
			respond := x.respond
			if seed >= 60 { // joined requests
				respond = slowly(respond)
				for i := range ms {
					ms[i].SetProperty(httpprops.RelayRequest, "POST")
				}
			}
			d := newServer(t, respond).driver(Options{URL: "/_bulk", Raw: seed%4 > 0, Gzip: seed%5 == 0})
			dead, waiting := deliver(t, d, ms)
			// Messages that were stored during another kind of failure are no witnesses.
			for n := len(ms); waiting > 0 && n < 40; n++ {
				ms = append(ms, forwardtest.Spooled(n, n+1)...)
				ms[n].Body = []byte(indexing(fmt.Sprint("later", n)))
				more, left := deliver(t, d, ms[n-waiting:])
				dead, waiting = append(dead, more...), left
			}
			if !slices.Equal(dead, slices.Compact(bad)) || waiting > 0 {
				t.Errorf("seed %d: dead letters %v, want %v; %d wait", seed, dead, bad, waiting)
			}
			for document, offset := range good {
				reported := slices.ContainsFunc(d.Stats().Ranges, func(r forward.Range) bool {
					return r.Cause == forward.CauseUnanswered && r.From <= offset && offset < r.To
				})
				if n := x.copies[document]; n == 0 || n > 1 && !reported || reported && !lossy {
					t.Errorf("seed %d: %d copies of %s, with %+v", seed, n, document, d.Stats().Ranges)
				}
			}
		})
	}
}

func TestBlockedIndexMakesNoDeadLetter(t *testing.T) {
	fixture.Slow(t)
	for blocked, raw := range map[int]bool{400: true, 403: false, 404: true, 500: false} {
		fixture.Bubble(t, func(t *testing.T) {
			status := http.StatusCreated
			x := &index{copies: map[string]int{}, statusOf: func(string) int { return status }}
			d, ms := newServer(t, x.respond).driver(Options{Raw: raw}), withBodies(slices.Repeat([]string{indexing("d")}, 21)...)
			forwardtest.SendAll(t, d, ms[:1])
			status = blocked
			if dead, waiting := deliver(t, d, ms[1:]); waiting != 20 {
				t.Fatalf("%d wait; dead letters %v", waiting, dead)
			}
			status = http.StatusCreated
			forwardtest.SendAll(t, d, ms[1:])
			if x.copies["d"] != 21 {
				t.Errorf("%d documents", x.copies["d"])
			}
		})
	}
}

func TestFailureAtTheEndOfALongResponseIsFound(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		x := &index{copies: map[string]int{}, statusOf: func(document string) int { return map[string]int{"d": 201, "bad": 400}[document] }}
		s := newServer(t, x.respond)
		ms := withBodies(append(slices.Repeat([]string{indexing("d")}, 3000), indexing("bad"))...)
		n, err := forwardtest.Send(t.Context(), s.driver(Options{Raw: true}), forwardtest.Orders(0, ms))
		if n != 3000 || !strings.Contains(fmt.Sprint(err), "an_exception") || len(s.received()) != 1 {
			t.Errorf("%d accepted after %d requests: %v", n, len(s.received()), err)
		}
	})
}

func TestRemaindersOutlastPartlyStoredProbes(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		x := &index{copies: map[string]int{}, statusOf: func(document string) int {
			if document == "bad" {
				return http.StatusBadRequest
			}
			return http.StatusCreated
		}}
		d := newServer(t, x.respond).driver(Options{URL: "/_bulk"})
		dead, _ := deliver(t, d, withBodies(indexing("a", "bad"), indexing("bad", "b"), indexing("c", "bad"), indexing("d")))
		if !slices.Equal(dead, []int64{0, 1, 2}) || fmt.Sprint(x.copies) != "map[a:1 b:1 c:1 d:1]" {
			t.Errorf("dead letters %v; stored %v", dead, x.copies)
		}
	})
}

func TestBadDocumentInEveryRequestBlocksNoQueue(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		x := &index{copies: map[string]int{}, statusOf: func(document string) int { return map[string]int{"d": 201, "bad": 400}[document] }}
		d := newServer(t, x.respond).driver(Options{URL: "/_bulk"})
		_, waiting := deliver(t, d, withBodies(slices.Repeat([]string{indexing("d", "bad")}, maxRemainders+5)...))
		if waiting > 1 || x.copies["d"] != maxRemainders+5 {
			t.Errorf("%d wait; stored %v", waiting, x.copies)
		}
	})
}

func TestSuccessCountsOnlyIfItConfirms(t *testing.T) {
	for _, c := range []struct {
		path, response string
		dead, waiting  int
	}{
		{"/_bulk", `{"errors":false}`, 0, 0},
		{"/_bulk", `{"errors":true}`, 0, 1},
		{"/_bulk", `{"items":[{"index":{"error":"` + strings.Repeat("x", maxResponse) + `"}}]}`, 0, 1},
		{"/write?db=plant", strings.Repeat(" ", maxResponse) + "no", 0, 1},
		{"/", `{"partialSuccess":{"rejectedSpans":1}}`, 1, 0},
	} {
		for encoding, body := range map[string][]byte{"identity": []byte(c.response), "gzip": gzipped(c.response)} {
			fixture.Bubble(t, func(t *testing.T) {
				d := newServer(t, func(w http.ResponseWriter, _ received) {
					w.Header().Set("Content-Encoding", encoding)
					_, _ = w.Write(body)
				}).driver(Options{URL: c.path})
				dead, rest, err := drain(t, d, withBodies(indexing("d")))
				if len(dead) != c.dead || len(rest) != c.waiting {
					t.Errorf("%.80q as %s: dead letters %v, then %v", c.response, encoding, dead, err)
				}
			})
		}
	}
}

func TestRelayOfASidecarConfirmsRemoteWrite2(t *testing.T) {
	for header, waiting := range map[string]int{"Sluice-Input": 0, "Server": 1} {
		fixture.Bubble(t, func(t *testing.T) {
			ms := relayedTo("/api/v1/write")
			ms[0].SetProperty(httpprops.ContentType, "application/x-protobuf;proto=io.prometheus.write.v2.Request")
			_, rest, err := drain(t, newServer(t, respondWith(http.StatusNoContent, header, "1")).driver(Options{}), ms)
			if len(rest) != waiting {
				t.Errorf("with %s: %v", header, err)
			}
		})
	}
}
