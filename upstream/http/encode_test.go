package http

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func described() []message.Message {
	ms := forwardtest.Spooled(0, 1)
	ms[0].Body = []byte(`{"a":1}`)
	for _, p := range [][2]string{{"KEYS", "k1 k2"}, {"TAGS", "grün"}, {"__SHARDINGKEY", "o"}, {"CORRELATION_ID", "c"}, {"Site", "a&b"}} {
		ms[0].SetProperty(p[0], p[1])
	}
	return ms
}

func TestSingleMessageAtAWebhook(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, nil)
		forwardtest.SendAll(t, s.driver(Options{
			URL: "/in/{topic}?e={edge}", User: "u", Password: "p", Gzip: true, Headers: http.Header{"x-key": {"v"}, "Host": {"virtual"}},
		}), described())
		r := s.received()[0]
		if r.RequestURI != "/in/orders?e=edge" || r.Host != "virtual" || r.body != `{"a":1}` {
			t.Errorf("%s at %s: %q", r.RequestURI, r.Host, r.body)
		}
		for name, want := range map[string]string{
			"Authorization": "Basic dTpw", "X-Key": "v", "Content-Type": typeJSON, "Content-Encoding": "gzip",
			"X-Sluice-Id": "KEY00000", "X-Sluice-Key": "k1 k2", "X-Sluice-Ordering-Key": "o", "X-Sluice-Tag": "",
			headerProperties: "CORRELATION_ID=c&SLUICE_EDGE=edge&Site=a%26b&TAGS=gr%C3%BCn",
		} {
			if got := r.Header.Get(name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
	})
}

func TestInputWithoutCursorsGetsOnlyWhatItAccepts(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, func(w http.ResponseWriter, r received) {
			if r.Method != http.MethodPost {
				w.WriteHeader(http.StatusMethodNotAllowed)
			}
		})
		forwardtest.SendAll(t, s.driver(Options{URL: inputPath}), append(described(), forwardtest.Spooled(1, 2)...))
		if got := s.received(); len(got) != 3 || got[1].URL.RawQuery != "property.Site=a%26b&tag=gr%C3%BCn" || got[1].body != `{"a":1}` {
			t.Errorf("%d requests; the second has the query %q", len(got), got[1].URL.RawQuery)
		}
	})
}

func TestLinesAreGroupedByURLAndSize(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, ms := newServer(t, nil), forwardtest.Spooled(0, 5)
		ms[0].Body, ms[3].Body = []byte{0xff}, bytes.Repeat([]byte("x"), 300)
		ms[2].SetProperty(message.PropertyTags, "t")
		forwardtest.SendAll(t, s.driver(Options{URL: "/?tag={tag}", Lines: true, MaxBatchBytes: 200}), ms)
		const first = `{"id":"KEY00000","properties":{"SLUICE_EDGE":"edge"},"body_base64":"/w=="}
{"id":"KEY00001","properties":{"SLUICE_EDGE":"edge"},"body":"00001"}
`
		if got := s.received(); len(got) != 4 || got[0].body != first || got[1].RequestURI != "/?tag=t" || got[0].Header.Get("Content-Type") != typeLines {
			t.Errorf("%d requests; the first is %s", len(got), got[0].body)
		}
	})
}

func TestIdempotencyKeyNamesTheMessageAndNotTheAttempt(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, ms := newServer(t, nil), append(described(), described()...)
		ms[1].QueueOffset = 1
		forwardtest.SendAll(t, s.driver(Options{Token: "old"}), ms)
		forwardtest.SendAll(t, s.driver(Options{Token: "new", Gzip: true}), ms[:1])
		key := func(i int) string { return s.received()[i].Header.Get("Idempotency-Key") }
		if len(key(0)) != 36 || key(0) == key(1) || key(0) != key(2) {
			t.Error(key(0), key(1), key(2))
		}
	})
}

func FuzzLine(f *testing.F) {
	f.Add([]byte("a\"\\\n\x1f\u2028"), "v\xff\t")
	f.Add([]byte{0}, "")
	f.Fuzz(func(t *testing.T, body []byte, value string) {
		text := (&entry{body: body, properties: map[string]string{"p": value}}).appendLine(nil)
		var line struct {
			Body       string
			Binary     []byte `json:"body_base64"`
			Properties map[string]string
		}
		must(t, json.Unmarshal(text, &line))
		if line.Body+string(line.Binary) != string(body) || line.Properties["p"] != strings.ToValidUTF8(value, "\uFFFD") ||
			!utf8.Valid(text) || bytes.Count(text, []byte("\n")) != 1 {
			t.Errorf("%q", text)
		}
	})
}
