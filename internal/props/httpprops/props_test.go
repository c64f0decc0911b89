package httpprops

import (
	"bufio"
	"bytes"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"
)

func TestRequestGoesBelowTheBase(t *testing.T) {
	for _, c := range [][3]string{
		{"http://db/", "POST /write?db=a&precision=s", "http://db/write?db=a&precision=s"},
		{"http://db/api/v1/write", "POST ", "http://db/api/v1/write"},
		{"http://db/a%2Fb/", "PUT /.index/%2F/%3Cx%3E/", "http://db/a%2Fb/.index/%2F/%3Cx%3E/"},
		{"http://db/x?db=ours&code=1", "POST /w?D%42=theirs&code=2&rp=week&u=me&p=word&api_key=k", "http://db/x/w?db=ours&code=1&rp=week"},
		{"http://db/x", "POST ?a=1;u=root&b=c d#e", "http://db/x?a=1%3Bu=root&b=c+d%23e"},
		{"http://db/x", "POST ?author=a&partition_key=b&user_id=c&tokenizer=d", "http://db/x?author=a&partition_key=b&user_id=c&tokenizer=d"},
	} {
		base, _ := url.Parse(c[0])
		r, err := ParseRequest(c[1], "")
		if err != nil {
			t.Fatal(err)
		}
		if got := r.URL(*base).String(); got != c[2] {
			t.Errorf("%q: got %s, want %s", c[1], got, c[2])
		}
	}
}

var escapes = []string{
	"POST /..", "POST /a/../../b", "POST /%2e%2E/b", "POST /..%2Fb", "POST /%252e%252e/b", "POST /..;x/b", "POST /..%5Cb", "POST /..%20/b", "POST /..%3F",
	"POST //other/b", "POST /%2Fother", "POST @other/", "POST -admin", "POST http://other/", "POST /a b", "POST /a%0D%0A", "POST /%c0%ae", "POST /%", "DELETE /a", "",
}

func TestRequestThatCouldLeaveTheBaseIsRejected(t *testing.T) {
	for _, request := range escapes {
		if r, err := ParseRequest(request, ""); err == nil {
			t.Errorf("%q is read as %+v", request, r)
		}
	}
}

func TestOnlyEndToEndHeadersWithoutCredentialsAreKept(t *testing.T) {
	const kept = "Accept User-Agent X-Prometheus-Remote-Write-Version X-Scope-Orgid Traceparent X-Partition-Key"
	const dropped = "Authorization Proxy-Authorization Cookie X-Api-Key X_Api_Key Apikey Dd-Api-Key X-Auth-Token X-Amz-Security-Token X-Sentry-Auth " +
		"X-Webauth-User Host X-Forwarded-Host Forwarded X-Original-Url X-Http-Method-Override Content-Length Transfer-Encoding Accept-Encoding " +
		"Expect Connection X-Hop Sluice-Ticket X-Sluice-Id Idempotency-Key"
	header := http.Header{}
	for name := range strings.FieldsSeq(kept + " " + dropped) {
		header.Set(name, "x-hop")
	}
	r, err := NewRequest(http.MethodPost, "", "", header)
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(kept) {
		if r.Header[name] == nil {
			t.Errorf("%s is dropped", name)
		}
		delete(r.Header, name)
	}
	if len(r.Header) > 0 {
		t.Errorf("also kept: %v", r.Header)
	}
}

func FuzzParseRequest(f *testing.F) {
	for _, request := range append(escapes, "POST /write?db=a&token=b") {
		f.Add(request, "host=other&authorization=x&X-A=b")
	}
	f.Fuzz(func(t *testing.T, request, headers string) {
		r, err := ParseRequest(request, headers)
		if err != nil {
			return
		}
		var wire bytes.Buffer
		out := http.Request{Method: r.Method, Header: r.Header, URL: r.URL(url.URL{Scheme: "http", Host: "db", Path: "/base", RawQuery: "db=ours"})}
		if err := out.Write(&wire); err != nil {
			t.Fatal(err)
		}
		in, err := http.ReadRequest(bufio.NewReader(&wire))
		if err != nil {
			t.Fatal(err)
		}
		if in.Host != "db" || !strings.HasPrefix(path.Clean(in.URL.Path)+"/", "/base/") || len(in.URL.Query()["db"]) > 1 || in.Header["Authorization"] != nil {
			t.Errorf("the server gets %s %s %v", in.Host, in.URL, in.Header)
		}
	})
}
