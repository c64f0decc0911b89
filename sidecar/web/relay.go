package web

import (
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/internal/delivery/httpapi"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// This file stores whole requests, which an HTTP upstream replays.

// relayKey is the ordering key of all relayed requests. Prometheus rejects samples that arrive out of order.
const relayKey = "relay"

var relayPrefix = regexp.MustCompile(`^(/[^/]*){4}`) // /v1/topics/{topic}/relay, however it is escaped

func (d *Door) mountRelay() {
	const path = " /v1/topics/{topic}/relay"
	relay := withInfluxLogin(d.aboutTopic(d.postWith(relayFormatOf)))
	for _, method := range []string{http.MethodPost, http.MethodPut} {
		d.mux.Handle(method+path, relay)
		d.mux.Handle(method+path+"/", relay)
	}
	// InfluxDB's clients ask this before they write, without credentials.
	d.mux.HandleFunc(http.MethodGet+path+"/ping", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Influxdb-Version", "unknown")
		w.WriteHeader(http.StatusNoContent)
	})
}

// withInfluxLogin accepts a user and a password in the forms of InfluxDB's clients, some of which lack basic authentication.
func withInfluxLogin(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		authorization, query := r.Header.Get("Authorization"), r.URL.Query()
		token, isToken := strings.CutPrefix(authorization, "Token ")
		user, password, isLogin := strings.Cut(token, ":")
		switch {
		case isToken && isLogin:
			r.SetBasicAuth(user, password)
		case authorization == "" && query.Has("u"):
			r.SetBasicAuth(query.Get("u"), query.Get("p"))
		}
		next.ServeHTTP(w, r)
	}
}

func relayFormatOf(r *http.Request) (f format, err error) {
	f.relayed, err = httpprops.NewRequest(r.Method, relayPrefix.ReplaceAllString(r.URL.EscapedPath(), ""), r.URL.RawQuery, r.Header)
	if err != nil {
		return f, malformed("%v", err)
	}
	request, _ := f.relayed.Encode()
	f.attributes = ingest.Message{OrderingKey: relayKey, Properties: []ingest.Property{{Name: httpprops.RelayRequest, Value: request}}}
	f.key, err = idempotencyKeyOf(r.Header)
	return f, err
}

// acknowledgeRelayed responds as the client's own server would after a success. Those clients cannot read a receipt.
func (p *submission) acknowledgeRelayed(stored []ingest.Stored) {
	var o outcome
	o.add(stored)
	request := &httpapi.Request{URL: p.format.relayed.URL(url.URL{}), Header: p.r.Header}
	ack := httpapi.Of(request).Acknowledge(request, o.status(p.w) == http.StatusAccepted)
	bePatient(p.w)
	if ack.ContentType != "" {
		p.w.Header().Set("Content-Type", ack.ContentType)
	}
	p.w.WriteHeader(ack.Status)
	_, _ = io.WriteString(p.w, ack.Body) // fails when the client is gone
}
