package httpapi

import (
	"bytes"
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

// influxDB is the line protocol's API in versions 1 to 3. A "partial write" with 400 or 422 has stored the valid lines.
var influxDB = &API{
	recognizes:  isInfluxWrite,
	acknowledge: acknowledgeWithoutContent,
	confirm:     confirmWithoutContent,
	explain:     explainInflux,
	part:        influxPart,
}

var partialWrite = regexp.MustCompile(`^\s*\{.*"(error|message)"\s*:\s*"([\w ]+: )*partial write`)

func explainInflux(_ *Request, f *Failure) Report {
	if (f.Status == http.StatusBadRequest || f.Status == http.StatusUnprocessableEntity) && partialWrite.Match(f.Start) {
		return Report{Outcome: PartlyRejected}
	}
	return Report{}
}

var influxPath = regexp.MustCompile(`/api/(v2/write|v3/write_lp)/?$`)

// isInfluxWrite requires the database of version 1, because any webhook may have the path /write.
func isInfluxWrite(r *Request) bool {
	return influxPath.MatchString(r.URL.Path) || strings.HasSuffix(r.URL.Path, "/write") && r.URL.Query().Has("db")
}

func probeInfluxDB(path string) (Acknowledgement, bool) {
	if path == "/health" {
		return successInJSON(`{"name":"sluice","status":"pass"}`), true
	}
	return Acknowledgement{Status: http.StatusNoContent, Header: http.Header{"X-Influxdb-Version": {"unknown"}}}, path == "/ping"
}

// influxPart requires timestamps. InfluxDB gives one time to all points of a request that have none, and so keeps only one of each series.
func influxPart(r *Request, body []byte, _ int) *Part {
	query, p := r.URL.Query(), linesPart(r.URL.RequestURI(), body)
	var last []byte
	for rest := body; len(rest) > 0; {
		n := timedPoint(rest)
		if n == 0 {
			return nil
		}
		point := bytes.TrimSpace(rest[:n])
		measurement := point[:max(bytes.IndexAny(point, ", "), 0)]
		if len(measurement) > 0 && !bytes.Equal(measurement, last) {
			p.Series = append(p.Series, query.Get("db")+query.Get("bucket")+" "+string(measurement))
		}
		rest, last = rest[n:], measurement
	}
	return p
}

// timedPoint returns the length of the first point, empty line or comment. It returns 0 if a point lacks its timestamp, or
// if a quote or an escape would continue into the next request. A string field may contain line breaks.
func timedPoint(text []byte) int {
	n, spaces, quoted := len(text)-len(bytes.TrimLeft(text, " \t")), 0, false
	for ; n < len(text) && (quoted || text[n] != '\n'); n++ {
		switch c := text[n]; {
		case c == '\\':
			n++
		case c == ' ':
			spaces++
		case c == '"' && spaces > 0: // it has no meaning in a tag
			quoted = !quoted
		}
	}
	if quoted || n > len(text) {
		return 0
	}
	point := bytes.TrimSpace(text[:n])
	_, err := strconv.ParseInt(string(point[bytes.LastIndexByte(point, ' ')+1:]), 10, 64)
	if err != nil && len(point) > 0 && (point[0] != '#' || bytes.ContainsAny(point, `"\`)) {
		return 0
	}
	return min(n+1, len(text))
}
