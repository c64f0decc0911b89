package httpapi

import (
	"bytes"
	"net/http"
	"regexp"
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
// It also refuses a comment with a quote or an escape, which servers may read in different ways.
func influxPart(r *Request, body []byte, _ int) *Part {
	query, p := r.URL.Query(), linesPart(r.URL.RequestURI(), body)
	var last []byte
	for l := range lines(body) {
		point := bytes.TrimSpace(l.text)
		if l.open || l.sections > 0 && l.sections < 3 || l.sections == 0 && bytes.ContainsAny(point, `"\`) {
			return nil
		}
		measurement := point[:max(bytes.IndexAny(point, ", "), 0)]
		if len(measurement) > 0 && !bytes.Equal(measurement, last) {
			p.Series = append(p.Series, query.Get("db")+query.Get("bucket")+" "+string(measurement))
		}
		last = measurement
	}
	return p
}
