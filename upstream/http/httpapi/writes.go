package httpapi

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file decides which requests may be replayed with an upstream's login. Of is no help in that: it goes by headers
// and by the end of a path, and /_security/user/_bulk creates a user.

// postedWrite matches the whole paths to which the known APIs post data.
var postedWrite = regexp.MustCompile(`^(/insert/\d+(:\d+)?)?(` + strings.Join([]string{ // the prefix is a tenant of VictoriaMetrics
	`(/prometheus)?/api/v1/(write|push|receive|import(/(csv|native|prometheus))?)|/api/prom/push`,    // remote write, and VictoriaMetrics
	`(/otlp|/api/v1/otlp|(/insert)?/opentelemetry)?/v1(development)?/(traces|metrics|logs|profiles)`, // OTLP
	`(/influx|/api/v1/push/influx)?(/write|/api/v2/write|/api/v3/write_lp)`,                          // InfluxDB
	`(/insert)?/loki/api/v1/push`,                // Loki
	`/services/collector(/(event|raw)(/1\.0)?)?`, // Splunk
	`/api/v2/logs|/api/v[12]/series`,             // Datadog
	`/insert/(jsonline|elasticsearch/_bulk)`,     // VictoriaLogs
}, "|") + `)/?$`)

// documentWrite matches the whole paths at which OpenSearch and Elasticsearch store documents. The paths of their
// administration begin with an underscore, and their own indexes with a dot.
var documentWrite = regexp.MustCompile(`^(/_bulk|/[a-z0-9][\w.+-]*/(_bulk|_(doc|create|update)(/[^/]+)?))/?$`)

// isKnownWrite reports whether a request only adds data at a known API, or goes where any other message would.
func isKnownWrite(r *httpprops.Request) bool {
	toBaseURL := (r.Path == "" || r.Path == "/") && r.Query == ""
	return documentWrite.MatchString(r.Path) || r.Method == http.MethodPost && (toBaseURL || postedWrite.MatchString(r.Path))
}

// A PathList has the paths that may be replayed besides the known APIs' writes, with their escapes. An entry that
// ends in /* also stands for all paths below it.
type PathList []string

// Has reports whether the list has a path. A slash at the end does not matter.
func (l PathList) Has(path string) bool {
	path = strings.TrimSuffix(path, "/") + "/"
	return slices.ContainsFunc(l, func(entry string) bool {
		if parent, isTree := strings.CutSuffix(entry, "/*"); isTree {
			return strings.HasPrefix(path, parent+"/")
		}
		return path == strings.TrimSuffix(entry, "/")+"/"
	})
}

// Unlisted returns the request that a message's properties describe, unless it is a known write or has a listed path.
// It returns nil for any other message, including one with an invalid request, which no upstream sends.
func (l PathList) Unlisted(properties []byte) (unlisted *httpprops.Request) {
	if !bytes.Contains(properties, []byte(httpprops.RelayRequest)) {
		return nil
	}
	// Of a repeated property, a later hop may keep any.
	message.EachProperty(properties, func(name, value []byte) bool {
		if string(name) != httpprops.RelayRequest {
			return true
		}
		r, err := httpprops.ParseRequest(string(value), "")
		if err == nil && !isKnownWrite(r) && !l.Has(r.Path) {
			unlisted = r
		}
		return unlisted == nil
	})
	return unlisted
}
