package web

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/text/charset"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

// A sample is a request. Its headers are lines of "Name: value".
type sample struct{ query, headers, body string }

func (s sample) request() *http.Request {
	r := httptest.NewRequest(http.MethodPost, "/v1/topics/t/messages?"+s.query, strings.NewReader(s.body))
	addHeaders(r, s.headers)
	return r
}

func addHeaders(r *http.Request, headers string) {
	for line := range strings.Lines(headers) {
		name, value, _ := strings.Cut(line, ":")
		r.Header.Add(name, strings.TrimSpace(value))
	}
}

// postTo sends s to d, and checks that no memory stays leased.
func (s sample) postTo(t *testing.T, d *Door) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	if d.serve(w, s.request()); d.o.Budget.Used() != 0 {
		t.Errorf("%d bytes stay leased", d.o.Budget.Used())
	}
	return w
}

func recordingDoor(t *testing.T, o Options) (*Door, *ingesttest.Engine) {
	e := &ingesttest.Engine{}
	return newDoor(t, ingest.Options{Engine: e}, o), e
}

func gzipped(text string) string {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return out.String()
}

// zstdStream returns a frame that does not declare its size.
func zstdStream(text string) string {
	var out bytes.Buffer
	w, _ := zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(128<<10), zstd.WithEncoderLevel(zstd.SpeedFastest))
	_, _ = w.Write([]byte(text))
	_ = w.Flush()
	_ = w.Close()
	return out.String()
}

const (
	asGzip, asZstd, asBatch = "Content-Encoding: gzip\n", "Content-Encoding: zstd\n", "Content-Type: application/x-ndjson\n"
	twoLines                = `{"body":"a"}` + "\n" + `{"body":"é"}` + "\n"
	// Frames with one raw block "hi".
	zstdSized, zstdHugeWindow = "\x28\xb5\x2f\xfd\x20\x02\x11\x00\x00hi", "\x28\xb5\x2f\xfd\x00\xa8\x11\x00\x00hi"
	zstdHugeSize              = "\x28\xb5\x2f\xfd\xc0\x00\x00\x00\x00\x00\x01\x00\x00\x00\x11\x00\x00hi"
	zstdSkippable             = "\x50\x2a\x4d\x18\x01\x00\x00\x00x"
)

// phrases compresses to matches, which the zstd decoder handles differently from runs of one byte.
var phrases = strings.Repeat("pump 7 is running ", 100_000)

func TestBodiesAreDecodedAndSplit(t *testing.T) {
	const limit = 1 << 20
	largest, two := strings.Repeat("x", limit), []string{"a", "é"}
	for name, tt := range map[string]struct {
		sample
		want []string
	}{
		"gzip":                {sample{"", asGzip, gzipped("hi")}, []string{"hi"}},
		"x-gzip":              {sample{"", "Content-Encoding: identity, X-GZIP", gzipped("hi")}, []string{"hi"}},
		"gzip of nothing":     {sample{"", asGzip, gzipped("")}, []string{""}},
		"gzip members":        {sample{"", asGzip, gzipped(largest[1:]) + gzipped("x") + gzipped("")}, []string{largest}},
		"gzip batch":          {sample{"", asGzip + asBatch, gzipped(twoLines)}, two},
		"gzip file as a body": {sample{"", "Content-Type: application/gzip", gzipped("hi")}, []string{gzipped("hi")}},
		"zstd at the limit":   {sample{"", asZstd, zstdStream(largest)}, []string{largest}},
		"zstd of text":        {sample{"", asZstd, zstdStream(phrases[:limit])}, []string{phrases[:limit]}},
		"zstd of short text":  {sample{"", asZstd, zstdStream(phrases[:9000])}, []string{phrases[:9000]}},
		"zstd frames":         {sample{"", asZstd, zstdSkippable + zstdSized + zstdStream(largest[2:])}, []string{"hi" + largest[2:]}},
		"zstd window of 2GiB": {sample{"", asZstd, zstdHugeWindow}, []string{"hi"}},

		"jsonl":             {sample{"", `Content-Type: Application/JSONL; charset="UTF-8"`, twoLines}, two},
		"jsonlines":         {sample{"", "Content-Type: application/x-jsonlines;charset", twoLines}, two},
		"BOM and CRLF":      {sample{"", asBatch, charset.Mark + strings.ReplaceAll(twoLines, "\n", "\r\n")}, two},
		"single keeps BOM":  {sample{"", "Content-Type: text/plain; charset=koi8-r", charset.Mark + "a\r\n"}, []string{charset.Mark + "a\r\n"}},
		"Latin-1":           {sample{"split=lines", "Content-Type: text/plain; charset=ISO-8859-1", "\xe9 \x80\x9f"}, []string{"é €Ÿ"}},
		"mark over charset": {sample{"", "Content-Type: application/jsonl; charset=ISO-8859-1", charset.Mark + twoLines}, two},
		"growing text":      {sample{"split=lines", "Content-Type: text/plain; charset=cp1252", "\x80\x80\x80"}, []string{"€€€"}},
		"half of UTF-16":    {sample{"split=lines", "", "\xff\xfea\x00b"}, []string{"a\ufffd"}},
		"UTF-16 by BOM":     {sample{"split=lines", asGzip, gzipped("\xff\xfea\x00\r\x00\n\x00\x3d\xd8\x00\xde")}, []string{"a", "😀"}},
		"UTF-16 by charset": {sample{"split=lines", "Content-Type: text/plain; charset=utf-16be", "\x00a\x00\n\x00\xe9"}, two},

		"lines":          {sample{"split=lines", asBatch, "{\"body\":1}\r\n\n  at main \n\xff"}, []string{`{"body":1}`, "  at main ", "\xff"}},
		"no lines":       {sample{"split=lines", "", ""}, nil},
		"only CR":        {sample{"split=lines", "", "a\r\ré\r"}, two},
		"CR in a line":   {sample{"split=lines", "", "1%\r2%\n"}, []string{"1%\r2%"}},
		"unused body":    {sample{"", asBatch, `{"body_base64":"YQ==","body":null}`}, []string{"a"}},
		"array":          {sample{"split=json", "", "[\n {\"a\": [\"]\"]},\n \"x\\n\", 1.50,null,[2]]\n"}, []string{`{"a": ["]"]}`, "x\n", "1.50", "null", "[2]"}},
		"empty array":    {sample{"split=json", "", "[]"}, nil},
		"one object":     {sample{"", "X-Sluice-Split: json", `{"a":1}`}, []string{`{"a":1}`}},
		"stream of JSON": {sample{"split=json", asBatch, "{\"a\":1}{\"b\":2}\r\n{\"c\":3} 4"}, []string{`{"a":1}`, `{"b":2}`, `{"c":3}`, "4"}},
	} {
		d, e := recordingDoor(t, Options{MaxBody: limit})
		if w := tt.postTo(t, d); w.Code != http.StatusOK || !slices.Equal(ingesttest.Bodies(e.Stored()), tt.want) {
			t.Errorf("%s: %d %s, stored %.40q", name, w.Code, w.Body, ingesttest.Bodies(e.Stored()))
		}
	}
}

func TestBadRequestsStoreNothingAndNameTheCause(t *testing.T) {
	const limit = 1 << 20
	over, text := strings.Repeat("x", limit+1), gzipped(twoLines)
	for name, tt := range map[string]struct {
		sample
		status int
		says   string
	}{
		"unknown encoding":  {sample{"split=lines", "Content-Encoding: br", "x"}, 415, `\"br\" is not supported`},
		"two encodings":     {sample{"split=lines", asGzip + asGzip, gzipped(text)}, 415, "gzip, gzip"},
		"no gzip":           {sample{"", asGzip, "this is plain text"}, 400, "invalid header"},
		"empty gzip":        {sample{"", asGzip, ""}, 400, "truncated"},
		"truncated gzip":    {sample{"", asGzip + asBatch, text[:len(text)-3]}, 400, "truncated"},
		"truncated member":  {sample{"", asGzip, text + text[:5]}, 400, "truncated"},
		"gzip checksum":     {sample{"", asGzip, text[:len(text)-8] + "0000" + text[len(text)-4:]}, 400, "checksum"},
		"gzip bomb":         {sample{"", asGzip + asBatch, gzipped(over) + gzipped("")}, 413, "decoded request body is over the limit of 1048576"},
		"gzip over message": {sample{"", asGzip, gzipped(over[:1001])}, 413, "limit of 1000"},
		"empty zstd":        {sample{"", asZstd, ""}, 400, "truncated"},
		"truncated zstd":    {sample{"", asZstd, zstdSized[:len(zstdSized)-1]}, 400, "truncated"},
		"truncated frame":   {sample{"", asZstd, zstdSized + zstdSized[:2]}, 400, "zstd"},
		"zstd bomb":         {sample{"split=lines", asZstd, zstdStream(over)}, 413, "limit of 1048576"},
		"zstd bomb of text": {sample{"split=lines", asZstd, zstdStream(phrases)}, 413, "limit of 1048576"},
		"zstd size of 4GiB": {sample{"", asZstd, zstdHugeSize}, 413, "limit"},
		"undeclared gzip":   {sample{"split=lines", "", text}, 415, "Content-Encoding: gzip"},
		"unknown charset":   {sample{"split=lines", "Content-Type: text/plain; charset=ebcdic", "\xc1"}, 415, "ebcdic"},
		"UTF-32":            {sample{"split=lines", "", "\xff\xfe\x00\x00a\x00\x00\x00"}, 415, "UTF-32"},
		"MessagePack":       {sample{"split=json", "Content-Type: application/msgpack", "\x90"}, 415, "format json"},
		"form upload":       {sample{"split=lines", "Content-Type: multipart/form-data; boundary=b", "--b\r\n\r\na\r\n--b--"}, 415, "--data-binary"},
		"unknown split":     {sample{"split=csv", "", "x"}, 400, "want lines or json"},
		"split with id":     {sample{"split=lines&id=1", "", "x"}, 400, "id: cannot be combined"},
		"broken element":    {sample{"split=json", "", `[1,{"a":}]`}, 400, "record 2"},
		"open array":        {sample{"split=json", "", `[1,2`}, 400, "record 3"},
		"text as JSON":      {sample{"split=json", "", "{}\nplain"}, 400, "record 2"},
		"large record":      {sample{"split=lines", "", "a\n" + over[:1001]}, 413, "record 2"},
		"two tags":          {sample{"tag=a&tag=b", "", "x"}, 400, "only key can be repeated"},
		"two tag headers":   {sample{"", "X-Sluice-Tag: a\nX-Sluice-Tag: b", "x"}, 400, "only key"},
		"two properties":    {sample{"property.a=1&property.a=2", "", "x"}, 400, "property.a"},
		"null body":         {sample{"", asBatch, twoLines + `{"body": null}`}, 400, "line 3: body is null"},
		"two bodies":        {sample{"", asBatch, `{"body":1,"Body":2}`}, 400, "body is given twice"},
		"property twice":    {sample{"", asBatch, `{"body":1,"properties":{"a":"1","b":"2","a":"3"}}`}, 400, "given twice"},
		"shipper's lines":   {sample{"", asBatch, `{"date":1}`}, 400, "split=lines"},
	} {
		d, e := recordingDoor(t, Options{MaxBody: limit, MaxMessage: 1000})
		if w := tt.postTo(t, d); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.says) || len(e.Stored()) > 0 {
			t.Errorf("%s: %d %s, %d stored", name, w.Code, w.Body, len(e.Stored()))
		}
	}
}

func TestAttributes(t *testing.T) {
	const keys, delay = message.PropertyKeys, message.PropertyTimerDelayMillis
	for s, want := range map[sample]map[string]string{
		{"key=a&key=&key=b&tag=t&tag=t", "", "x"}:               {keys: "a b", "TAGS": "t"},
		{"", "X-Sluice-Key: a\nX-Sluice-Key: b", "x"}:           {keys: "a b"},
		{"", asBatch, `{"body":1,"key":["a","b"],"key":"c"}`}:   {keys: "a b c"},
		{"delay=1d12h", "", "x"}:                                {delay: "129600000"},
		{"", asBatch, `{"body":1,"delay":"2 days"}`}:            {delay: "172800000"},
		{"delay=2030-01-01T01:00:00+01:00", "", "x"}:            {message.PropertyTimerDeliverMillis: "1893456000000"},
		{"split=lines&key=a&delay=1d&property.p=v", "", "x\ny"}: {keys: "a", delay: "86400000", "p": "v"},
	} {
		d, e := recordingDoor(t, Options{})
		if w := s.postTo(t, d); w.Code != http.StatusOK || len(e.Stored()) != strings.Count(s.body, "\n")+1 {
			t.Errorf("%q: %d %s", s, w.Code, w.Body)
		}
		for _, m := range e.Stored() {
			if got := message.ParseProperties(m.Properties); !maps.Equal(got, want) {
				t.Errorf("%q: properties %v", s, got)
			}
		}
	}
}

func TestDeclaredLengthIsRejectedWithoutReading(t *testing.T) {
	d, _ := recordingDoor(t, Options{})
	for length, headers := range map[int64]string{1 << 40: "", 16<<20 + 1: asGzip + asBatch, 4<<20 + 1: "Expect: 100-continue"} {
		w, r := httptest.NewRecorder(), sample{headers: headers}.request()
		body := strings.NewReader("x")
		r.ContentLength, r.Body = length, io.NopCloser(body)
		if d.serve(w, r); w.Code != http.StatusRequestEntityTooLarge || body.Len() == 0 {
			t.Errorf("%d bytes: %d %s, %d unread", length, w.Code, w.Body, body.Len())
		}
	}
}

func numberedLines(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprint(i))
	}
	return lines
}

func TestManyRecordsAreStoredInPartsDespiteARateLimit(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		e, lines := &ingesttest.Engine{}, numberedLines(2*maxPartRecords+1)
		limits := ingest.Settings{Name: {Limits: ingest.Limits{Door: ingest.Rate{Messages: 1000}}}}
		d, s := newDoor(t, ingest.Options{Engine: e, Settings: limits}, Options{}), sample{"split=lines", "", strings.Join(lines, "\n")}
		if w := s.postTo(t, d); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"count":20001`) {
			t.Errorf("%d %s", w.Code, w.Body)
		}
		if w := s.postTo(t, d); w.Code != http.StatusTooManyRequests {
			t.Errorf("the next request: %d %s", w.Code, w.Body)
		}
		e.Expect(t, lines...)
	})
}

func TestFailedPartReportsWhatIsStored(t *testing.T) {
	d, e := recordingDoor(t, Options{})
	e.Before(func(_ context.Context, part []message.Message) error {
		switch {
		case len(part) > 2:
			return protocol.Errorf(protocol.MessageIllegal, "larger than a segment")
		case len(e.Stored()) > 0:
			return protocol.Errorf(protocol.ServiceNotAvailable, "full")
		}
		return nil
	})
	w := sample{"split=json", "", "[1,2,3,4]"}.postTo(t, d)
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "the first 2 of 4 records are stored: full") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestLargeAttributesMakeSmallParts(t *testing.T) {
	d, e := recordingDoor(t, Options{})
	e.Before(func(_ context.Context, part []message.Message) error {
		if size := len(part) * len(part[0].Properties); size > maxPartBytes+len(part)*16 || int64(size) > d.o.Budget.Used() {
			t.Errorf("a part has %d bytes of properties, and %d are leased", size, d.o.Budget.Used())
		}
		return nil
	})
	sample{"split=lines&key=" + strings.Repeat("k", 30_000), "", strings.Repeat("x\n", 300)}.postTo(t, d)
	if len(e.Stored()) != 300 {
		t.Errorf("%d stored", len(e.Stored()))
	}
}

// FuzzSplitJSON compares both passes with encoding/json.
func FuzzSplitJSON(f *testing.F) {
	for _, seed := range []string{`[1,"a\n",{"b":["]"]},[2]]`, `{}{} 1`, `[1,]`, `["a`, "[\x00]", `[1 2]`, `"a""b"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var passes [2][]string
		var errs [2]error
		for i := range passes {
			errs[i] = splitJSON([]byte(text), i == 1, func(r []byte) error { passes[i] = append(passes[i], string(r)); return nil })
		}
		if errs[0] == nil && (errs[1] != nil || len(passes[0]) != len(passes[1])) {
			t.Fatalf("validated %q, then %q (%v)", passes[0], passes[1], errs[1])
		}
		var want []json.RawMessage
		if json.Unmarshal([]byte(text), &want) == nil && want != nil &&
			(errs[0] != nil || !slices.EqualFunc(passes[0], want, func(a string, b json.RawMessage) bool { return a == string(b) })) {
			t.Fatalf("%q (%v), want %q", passes[0], errs[0], want)
		}
	})
}

// FuzzConverters checks that a converter stays within dst, and that its result does not depend on the size of dst.
func FuzzConverters(f *testing.F) {
	for _, seed := range []string{gzipped("hi") + gzipped(twoLines), zstdSized + zstdHugeWindow, zstdStream(twoLines), "\x3d\xd8\x00\xde\x80\x00"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		converters := []converter{gzipDecoder{}, zstdDecoder{}}
		for _, name := range []string{"utf-16le", "windows-1252"} {
			decoder, err := charset.NewDecoder(name, nil)
			if err != nil {
				t.Fatal(err)
			}
			converters = append(converters, textDecoder{decoder})
		}
		for _, c := range converters {
			spare, _ := c.overhead(0)
			buffer := func(size int) []byte { return make([]byte, size, size+spare) }
			ample := buffer(4096)
			n, err := c.convert(ample, src)
			if err != nil || n == 0 {
				continue
			}
			exact := buffer(n)
			if _, err := c.convert(exact, src); err != nil || !bytes.Equal(exact, ample[:n]) {
				t.Errorf("%T into %d bytes: %v", c, n, err)
			}
			if _, err := c.convert(buffer(n-1), src); !errors.Is(err, io.ErrShortBuffer) {
				t.Errorf("%T into too few bytes: %v", c, err)
			}
		}
	})
}
