package web

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file decides which requests are the relay's, and who has sent them.

// ownPath matches the input's own paths and their likely misspellings, which must keep getting an error.
var ownPath = regexp.MustCompile(`(?i)^/+((v\d+/+)?(topics?|status)|console|relay)(/|$)|^/+(healthz?|readyz?|metrics)/*$|` +
	`(^/+v\d+/([^/]*/){0,2}|/topics?/[^/]+/)(messages?|relay)(/|$)`)

// relaySubtree matches the paths that mountRelay serves.
var relaySubtree = regexp.MustCompile(`^/v1/topics/[^/]+/relay(/|$)`)

func (d *Door) mountRelay() {
	const path = " /v1/topics/{topic}/relay"
	relay := withShipperLogin(d.aboutTopic(d.postWith(relayFormatOf)))
	for _, method := range []string{http.MethodPost, http.MethodPut} {
		d.mux.Handle(method+path, relay)
		d.handle(method+path+"/{path...}", relay)
	}
}

// withRelayTopic returns a shipper's request with the relay's path before its own, if relay_topic is set.
func (d *Door) withRelayTopic(r *http.Request) *http.Request {
	topic := d.ingest.RelayTopic()
	if topic == "" || ownPath.MatchString(r.URL.Path) {
		return r
	}
	_, isProbe := httpapi.Probe(r, r.URL.Path)
	if !isProbe && r.Method != http.MethodPost && r.Method != http.MethodPut {
		return r
	}
	moved := r.Clone(r.Context())
	moved.URL.Path = "/v1/topics/" + topic + "/relay" + r.URL.Path
	moved.URL.RawPath = "/v1/topics/" + url.PathEscape(topic) + "/relay" + r.URL.EscapedPath()
	return moved
}

// serveProbe responds to what shippers ask before they write, and reports whether r is such a request.
// They may ask without credentials, so the responses are constant.
func (d *Door) serveProbe(w http.ResponseWriter, r *http.Request) bool {
	rest, aboutTopic := strings.CutPrefix(r.URL.Path, "/v1/topics/")
	_, rest, _ = strings.Cut(rest, "/")
	path, relayed := strings.CutPrefix(rest, "relay")
	if !aboutTopic || !relayed {
		return false
	}
	ack, isProbe := httpapi.Probe(r, path)
	switch {
	case !isProbe:
	case d.o.Unavailable != nil:
		refuse(w, r, ingest.Unavailable(errors.New("this sidecar is not the master")))
	default:
		writeAcknowledgement(w, w, ack)
	}
	return isProbe
}

// withShipperLogin accepts USER:PASSWORD wherever a shipper without basic authentication puts its token, and
// InfluxDB's parameters u and p.
func withShipperLogin(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		authorization, query := r.Header.Get("Authorization"), r.URL.Query()
		scheme, token, _ := strings.Cut(authorization, " ")
		user, password, isLogin := strings.Cut(cmp.Or(token, r.Header.Get("DD-API-KEY")), ":")
		switch {
		case isLogin:
			r.SetBasicAuth(user, password)
		case strings.EqualFold(scheme, "ApiKey"): // Elasticsearch's has the same encoding
			r.Header.Set("Authorization", "Basic "+token)
		case authorization == "" && query.Has("u"):
			r.SetBasicAuth(query.Get("u"), query.Get("p"))
		}
		next.ServeHTTP(w, r)
	}
}
