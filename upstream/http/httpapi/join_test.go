package httpapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	lokiPush = "/loki/api/v1/push"
	jsonType = "application/json"
)

func nested(number protowire.Number, values ...string) (encoded string) {
	for _, value := range values {
		encoded += string(appendField(nil, number, []byte(value)))
	}
	return encoded
}

func encodedAs(encoding, plain string) string { return string(Encode(encoding, []byte(plain))) }

func postWrite1(plain string) *Request {
	return post("/receive", encodedAs("snappy", plain), "Content-Type", protobuf, "Content-Encoding", "snappy")
}

func poster(target string, pairs ...string) func(string) *Request {
	return func(body string) *Request {
		return post(target, encodedAs(header(pairs...).Get("Content-Encoding"), body), pairs...)
	}
}

func partOf(r *Request) *Part { return Of(r).Part(r, 1<<10) }

// joinTwo returns nil unless the requests can be joined.
func joinTwo(a, b *Request) *Request {
	first, second := partOf(a), partOf(b)
	if first == nil || second == nil || !first.Fits(second) {
		return nil
	}
	joined := &Request{URL: a.URL, Header: maps.Clone(a.Header)}
	joined.Body = Join(joined.Header, []*Part{first, second})
	return joined
}

var (
	postLines = poster("/write?db=plant")
	postBulk  = poster("/_bulk", "Content-Encoding", "gzip")
	postLoki  = poster(lokiPush, "Content-Type", jsonType)
	postLogs  = poster("/v1/logs", "Content-Type", jsonType, "Content-Encoding", "deflate")
	postSpans = poster("/v1/traces", "Content-Type", protobuf, "Content-Encoding", "zstd")
)

var joins = []struct {
	name string
	post func(string) *Request
	a, b string
	want string // empty if they cannot be joined
}{
	{"points", postLines, "t v=1 1", "# note\n\nt v=2 -2\r\n", "t v=1 1\n# note\n\nt v=2 -2\r\n"},
	{"a string over two lines", postLines, "t s=\"a\n\\\"b\" 1\n", `t,size=3" v=1 2`, "t s=\"a\n\\\"b\" 1\nt,size=3\" v=1 2\n"},
	{"no timestamp", postLines, "t v=1 1", "t v=2 2\nt v=3", ""},
	{"a number in a string", postLines, "t v=1 1", "t s=\"a 1\nb 2\"", ""},
	{"an open string", postLines, `t s="a 1`, "t v=2 2", ""},
	{"an open escape", postLines, `# a\`, "t v=2 2", ""},
	{"actions", postBulk, `{"delete":{}}`, twoDocuments + "\n", "{\"delete\":{}}\n" + twoDocuments},
	{"no document", postBulk, "{\"index\":{}}\n", twoDocuments, ""},
	{"no action", postBulk, "{}\n", twoDocuments, ""},
	{"streams", postLoki, ` { "streams" : [ {"a":"]}"} ] } `, `{"streams":[{},{}]}`, `{"streams":[{"a":"]}"},{},{}]}`},
	{"no streams", postLoki, `{"streams":[ ]}`, `{"streams":[{}]}`, `{"streams":[{}]}`},
	{"a second member", postLoki, `{"streams":[{}],"other":[]}`, `{"streams":[{}]}`, ""},
	{"cut JSON", postLoki, `{"streams":[{"a":[]}`, `{"streams":[{}]}`, ""},
	{"Promtail", poster(lokiPush, "Content-Type", protobuf), encodedAs("snappy", nested(1, "a")), encodedAs("snappy", nested(1, "b")), encodedAs("snappy", nested(1, "a", "b"))},
	{"Loki with an encoding", poster(lokiPush, "Content-Encoding", "snappy"), nested(1, "a"), nested(1, "b"), nested(1, "a", "b")},
	{"Loki without snappy", poster(lokiPush), "text", "text", ""},
	{"logs", postLogs, `{"resourceLogs":[1]}`, `{"resourceLogs":[2]}`, `{"resourceLogs":[1,2]}`},
	{"another signal", postLogs, `{"resourceLogs":[1]}`, `{"resourceSpans":[2]}`, ""},
	{"spans", postSpans, nested(1, "a"), nested(1, "b", ""), nested(1, "a", "b", "")},
	{"a dictionary", postSpans, nested(1, "a"), nested(1, "b") + nested(2, "c"), ""},
	{"cut protobuf", postSpans, nested(1, "abc")[:3], nested(1, "b"), ""},
	{"too large when decoded", postSpans, nested(1, strings.Repeat("a", 4<<10)), nested(1, "b"), ""},
	{"samples and metadata", postWrite1, nested(1, "a"), nested(3, "b"), nested(1, "a") + nested(3, "b")},
	{"version 2 named as 1", postWrite1, nested(1, "a"), nested(4, ""), ""},
	{
		"symbols", postWrite2,
		nested(4, "", "name", "a") + nested(5, nested(1, "\x01\x02")),
		nested(5, nested(1, "\x02\x01")+nested(2, "\x10\x01")+nested(4, "\x08\x01\x08\x02")+nested(5, "\x08\x01\x18\x01")) + nested(4, "", "b", "name"),
		nested(4, "", "name", "a", "b") + nested(5, nested(1, "\x01\x02"),
			nested(1, "\x01\x03")+nested(2, "\x10\x01")+nested(4, "\x08\x03\x08\x01")+nested(5, "\x08\x01\x18\x03")),
	},
	{"a missing symbol", postWrite2, nested(4, "", "a"), nested(4, "") + nested(5, nested(1, "\x01")), ""},
	{"an unknown field", postWrite2, nested(4, ""), nested(4, "") + nested(5, nested(9, "\x00")), ""},
	{"a webhook", poster("/hook"), "t v=1 1", "t v=1 2", ""},
}

func TestJoinedBodyHasAllRecordsInOrder(t *testing.T) {
	for _, c := range joins {
		got := ""
		if joined := joinTwo(c.post(c.a), c.post(c.b)); joined != nil {
			got = string(joined.PlainBody())
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func shareSeries(a, b *Request) bool {
	return slices.ContainsFunc(partOf(a).Series, func(series string) bool { return slices.Contains(partOf(b).Series, series) })
}

func TestBulkRequestsToDifferentPathsAreOrderedOnlyWithIDs(t *testing.T) {
	const withID = `{"delete":{"_index":"a","_id":"1"}}`
	first := post("/a/_bulk", withID)
	for next, want := range map[*Request]bool{post("/_bulk", withID): true, post("/a/_bulk", twoDocuments): true, post("/b/_bulk", twoDocuments): false} {
		if shareSeries(first, next) != want {
			t.Errorf("%s has the series %q", next.URL, partOf(next).Series)
		}
	}
}

func TestOnlyRequestsWithTheSameMeaningAreJoined(t *testing.T) {
	const point = "t v=1 1"
	first := post("/write?db=a", point, "Content-Md5", "x", "Traceparent", "1", "User-Agent", "a")
	for name, c := range map[string]struct {
		next             *Request
		fits, sameSeries bool
	}{
		"another trace":       {post("/write?db=a", point, "Traceparent", "2", "X-Request-Id", "3", "User-Agent", "b"), true, true},
		"another precision":   {post("/write?db=a&precision=s", point), false, true},
		"another measurement": {post("/write?db=a&precision=s", "u v=1 1"), false, false},
		"an unknown header":   {post("/write?db=a", point, "X-Project", "b"), false, true},
		"another database":    {post("/write?db=b", point), false, false},
		"another tenant":      {post("/write?db=a", point, "X-Scope-OrgID", "b"), false, false},
	} {
		joined := joinTwo(first, c.next)
		if (joined != nil) != c.fits || shareSeries(first, c.next) != c.sameSeries {
			t.Errorf("%s: joined as %v, in the series %q", name, joined, partOf(c.next).Series)
		}
		if joined != nil && !slices.Equal(slices.Collect(maps.Keys(joined.Header)), []string{"User-Agent"}) {
			t.Errorf("%s: the header is %v", name, joined.Header)
		}
	}
}

func TestLookupTakesTheLongestSeries(t *testing.T) {
	series := func(name string, samples ...string) string { return nested(1, name) + nested(2, samples...) }
	all := []string{series("a", "1"), series("b", "1", "2"), series("a", "2"), series("b", "3", "4")}
	for _, with := range []func(...string) *Request{
		func(series ...string) *Request { return postWrite1(nested(1, series...)) },
		func(series ...string) *Request { return postWrite2(nested(4, "") + nested(5, series...)) },
	} {
		l := Of(with()).Lookup(with(all...))
		for sample, got := range map[string][]byte{"1": l.Refused[0], "3": l.Refused[1], "4": l.Taken} {
			if !bytes.Equal(got, with(series("b", sample)).Body) {
				t.Errorf("got %q for sample %s", got, sample)
			}
		}
		if Of(with()).Lookup(with(all[:3]...)) != nil {
			t.Error("two samples prove too little")
		}
	}
}

// A joined body is well-formed, so it can be joined again.
func FuzzJoin(f *testing.F) {
	for i, c := range joins {
		f.Add(uint8(i), c.a, c.b)
	}
	f.Fuzz(func(t *testing.T, kind uint8, a, b string) {
		with := joins[int(kind)%len(joins)].post
		joined := joinTwo(with(a), with(b))
		if joined == nil {
			return
		}
		Of(joined).Lookup(joined)
		p := Of(joined).Part(joined, 1<<20)
		if p == nil || p.Actions != partOf(with(a)).Actions+partOf(with(b)).Actions || contentType(joined.Header) == jsonType && !json.Valid(joined.PlainBody()) {
			t.Errorf("joined as %q", joined.PlainBody())
		}
	})
}
