package httpapi

import (
	"net/http"
	"regexp"
	"strings"
)

// influxDB is the line protocol's API in versions 1 to 3. After 400 or 422, the valid lines may be stored.
var influxDB = &API{
	recognizes:  isInfluxWrite,
	acknowledge: acknowledgeWithoutContent,
	confirm:     confirmWithoutContent,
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
