package http

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/forward/forwardtest"
	"github.com/sluicemq/sluice/internal/props/httpprops"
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

func gzipped(text string) []byte {
	c := call{header: http.Header{}, body: []byte(text)}
	c.compress()
	return c.body
}

// Each good document is stored, and a second time only within a reported range. Exactly the messages with a bad one become dead letters.
func TestBulkRetriesOnlyWhatHasFailed(t *testing.T) {
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) {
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
					if rng.IntN(10) == 0 {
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
			d := newServer(t, x.respond).driver(Options{Raw: seed%4 > 0, Gzip: seed%5 == 0})
			dead, waiting := deliver(t, d, ms)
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
	for _, raw := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			status := http.StatusCreated
			x := &index{copies: map[string]int{}, statusOf: func(string) int { return status }}
			d, ms := newServer(t, x.respond).driver(Options{Raw: raw}), withBodies(slices.Repeat([]string{indexing("d")}, 21)...)
			forwardtest.SendAll(t, d, ms[:1])
			status = http.StatusForbidden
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
	synctest.Test(t, func(t *testing.T) {
		x := &index{copies: map[string]int{}, statusOf: func(document string) int { return map[string]int{"d": 201, "bad": 400}[document] }}
		s := newServer(t, x.respond)
		dead, _ := deliver(t, s.driver(Options{Raw: true}), withBodies(append(slices.Repeat([]string{indexing("d")}, 3000), indexing("bad"))...))
		if !slices.Equal(dead, []int64{3000}) || len(s.received()) != 1 {
			t.Errorf("%d dead letters after %d requests", len(dead), len(s.received()))
		}
	})
}
