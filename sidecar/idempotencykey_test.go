package sidecar

import (
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// loggedBodies returns the bodies of a topic in the order of the log.
func (i *instance) loggedBodies(topic string) (bodies []string) {
	i.t.Helper()
	err := i.spool.EachRecord(0, func(v *message.View) bool {
		if string(v.Topic()) == topic {
			bodies = append(bodies, string(v.Body()))
		}
		return true
	})
	if err != nil {
		i.t.Fatal(err)
	}
	return bodies
}

func TestRequestWithAnIdempotencyKeyIsStoredOnce(t *testing.T) {
	fixture.Slow(t)
	for name, r := range map[string]struct {
		query, kind, body, other string
		want                     []string
	}{
		"single": {"?tag=a", "", "one", "two", []string{"one"}},
		"batch":  {"?", "application/x-ndjson", `{"body":1}` + "\n" + `{"body":2,"ordering_key":"k"}`, `{"body":1}`, []string{"1", "2"}},
		"split":  {"?split=lines", "", "1\n2", "1\n2\n3", []string{"1", "2"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				dir, path := t.TempDir(), "/v1/topics/t/messages"+r.query
				s := start(t, dir, nil, nil)
				var responses [8]string
				var posting sync.WaitGroup
				for i := range responses {
					posting.Go(func() { _, responses[i] = s.post(path, r.kind, r.body, "Idempotency-Key", `"k"`) })
				}
				posting.Wait()
				s.stop()
				s = start(t, dir, nil, nil)
				status, again := s.post(path, r.kind, r.body, "Idempotency-Key", "k")
				if status != http.StatusOK || slices.ContainsFunc(responses[:], func(text string) bool { return text != again }) {
					t.Errorf("%d %s after %q", status, again, responses)
				}
				for _, changed := range [][3]string{{path, r.kind, r.other}, {path + "&tag=a&key=b", "", r.body}} {
					if status, text := s.post(changed[0], changed[1], changed[2], "Idempotency-Key", "k"); status != http.StatusUnprocessableEntity {
						t.Errorf("%q with the same key: %d %s", changed, status, text)
					}
				}
				s.post("/v1/topics/u/messages"+r.query, r.kind, r.body, "Idempotency-Key", "k")
				if got, elsewhere := s.loggedBodies("t"), s.loggedBodies("u"); !slices.Equal(got, r.want) || !slices.Equal(elsewhere, r.want) {
					t.Errorf("stored %q, and in another topic %q", got, elsewhere)
				}
				s.post(path, r.kind, r.body, "Idempotency-Key", "k", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("other:user")))
				if got := s.loggedBodies("t"); len(got) != 2*len(r.want) {
					t.Errorf("after another user's request: %q", got)
				}
			})
		})
	}
}

func TestRepeatCompletesARequestThatWasStoredInPart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up, lines := unreachable(), numbered("r", 40)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": up}, func(o *setup) {
			o.Streams = streams.Settings{Policies: []streams.Policy{{Name: "s", Topics: []string{"t"}, MaxMessages: 10}}}
		})
		post := func() (int, string) {
			return s.post("/v1/topics/t/messages?split=lines", "", strings.Join(lines, "\n"), "Idempotency-Key", "k")
		}
		if status, text := post(); status != http.StatusServiceUnavailable || !strings.Contains(text, "the first 10 of 40") {
			t.Fatalf("%d %s", status, text)
		}
		up.rejudge(nil)
		await(t, "a complete request", func() bool { status, _ := post(); return status == http.StatusOK })
		if _, text := post(); !strings.Contains(text, `"count":40`) || !slices.Equal(s.loggedBodies("t"), lines) {
			t.Errorf("%s; stored %q", text, s.loggedBodies("t"))
		}
	})
}
