package httpapi

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
)

// A series is a sequence of relayed requests that cannot affect those of another, such as one signal of one tenant.
// Stored queue assignments and users' filters depend on the names of series, so a name must never change.

// maxSeriesName bounds the bytes of a name.
const maxSeriesName = 200

// targetHeaders select a tenant, a database or a table.
var targetHeaders = []string{
	"X-Scope-OrgID", "THANOS-TENANT", "AccountID", "ProjectID", "qw-otel-traces-index", "qw-otel-logs-index",
	"X-Greptime-DB-Name", "X-Greptime-Trace-Table-Name", "X-Greptime-Log-Table-Name",
}

// remoteWritePath matches the usual paths of remote write, at which a request in any encoding belongs to the series.
var remoteWritePath = regexp.MustCompile(`/api/(v1/(write|push|receive)|prom/push)/?$`)

// Relayed returns the request that a message's properties describe, without its body. It returns nil unless they
// describe a valid relayed request.
func Relayed(properties []byte) *Request {
	property := func(name string) string {
		value, _ := message.Property(properties, name)
		return string(value)
	}
	line := property(httpprops.RelayRequest)
	if line == "" {
		return nil
	}
	relayed, err := httpprops.ParseRequest(line, property(httpprops.RelayHeaders))
	if err != nil {
		return nil
	}
	encoding := property(httpprops.ContentEncoding)
	if property(httpprops.RelayCompression) == httpprops.InGzip { // the server does not get the relay's own gzip
		encoding = strings.TrimSuffix(strings.TrimSuffix(encoding, "gzip"), ", ")
	}
	if encoding != "" {
		relayed.Header.Set("Content-Encoding", encoding)
	}
	if mediaType := property(httpprops.ContentType); mediaType != "" {
		relayed.Header.Set("Content-Type", mediaType)
	}
	return &Request{URL: relayed.URL(url.URL{}), Header: relayed.Header}
}

// SeriesOf returns the Series of a stored message, after its origin and a colon if another edge has sent it.
// It returns "" for a message that belongs to no series.
func SeriesOf(properties []byte) string {
	r := Relayed(properties)
	if r == nil {
		return ""
	}
	name, edge := r.Series(), origin.Of(properties)
	if name == "" || len(edge) == 0 {
		return name
	}
	return shortenName(escapeName(string(edge)) + ":" + name)
}

// Series returns the name of the request's series, such as "/loki/api/v1/push;X-Scope-OrgID=shop". It does not read
// the body. It returns "" for a request that must keep its order with all others without a series: a bulk request
// and one of an unknown API may write the same document.
func (r *Request) Series() string {
	var name string
	switch {
	case bulk.recognizes(r):
		return ""
	case splunk.recognizes(r):
		return "Splunk"
	case loki.recognizes(r), otlpPath.MatchString(r.URL.Path), remoteWrite2.recognizes(r), remoteWrite1.recognizes(r),
		isProtobuf(r.Header) && remoteWritePath.MatchString(r.URL.Path):
		name = escapeName(path.Clean("/" + r.URL.Path))
	case influxDB.recognizes(r):
		query := r.URL.Query()
		database := query.Get("db")
		if strings.Contains(r.URL.Path, "/api/v2/") {
			database = cmp.Or(query.Get("bucket"), database)
		}
		database, _, _ = strings.Cut(database, "/") // the rest is a retention policy
		name = "InfluxDB;db=" + escapeName(database)
	default:
		return ""
	}
	return shortenName(name + r.target())
}

// target returns ";name=value" for each value of the request's targetHeaders, or "" if it has none.
func (r *Request) target() string {
	var target strings.Builder
	for _, name := range targetHeaders {
		for _, value := range r.Header.Values(name) {
			if value != "" {
				target.WriteString(";" + name + "=" + escapeName(value))
			}
		}
	}
	return target.String()
}

// escapeName percent-encodes all but ASCII letters, digits and a few signs. The parts of a name therefore cannot run into
// each other, and the name needs no escapes in a filter, in a configuration file or in wrapped text.
func escapeName(text string) string {
	var escaped []byte
	for _, c := range []byte(text) {
		if 'a' <= c|0x20 && c|0x20 <= 'z' || strings.IndexByte("0123456789/._-|@+", c) >= 0 {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, "%%%02X", c)
		}
	}
	return string(escaped)
}

// shortenName replaces the end of a long name with a hash of the whole.
func shortenName(name string) string {
	if len(name) <= maxSeriesName {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", sum[:8])
	return name[:maxSeriesName-len(suffix)] + suffix
}
