package httpapi

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

func isUnlisted(l PathList, requests ...string) bool {
	var properties []byte
	for _, request := range requests {
		properties = message.AppendProperty(properties, httpprops.RelayRequest, request)
	}
	return l.Unlisted(properties) != nil
}

func TestKnownWritesNeedNoList(t *testing.T) {
	for request := range strings.SplitSeq("POST ,POST /,POST /api/v1/write,POST /api/v1/push/,POST /insert/0:1/prometheus/api/v1/write,"+
		"POST /api/v1/import/prometheus,POST /v1/traces,POST /v1development/profiles,POST /api/v1/otlp/v1/metrics,POST /otlp/v1/logs,"+
		"POST /write?db=plant,POST /api/v2/write?bucket=b,POST /api/v3/write_lp,POST /loki/api/v1/push,POST /insert/loki/api/v1/push,"+
		"POST /services/collector,POST /services/collector/event/1.0,POST /services/collector/raw?channel=c,POST /api/v2/logs,"+
		"POST /_bulk?pipeline=p,PUT /_bulk,PUT /logs-2027.01/_bulk,POST /logs/_doc,PUT /logs/_doc/a%2Fb,PUT /logs/_create/1,POST /logs/_update/1", ",") {
		if isUnlisted(nil, request) {
			t.Errorf("%q is rejected, want it to pass", request)
		}
	}
}

func TestOtherRequestsNeedAList(t *testing.T) {
	for request := range strings.SplitSeq("POST /query?q=DROP+DATABASE+a,POST /?query=DROP+TABLE+a,POST ?query=x,PUT ,PUT /,PUT /write,"+
		"POST /api/v2/delete,POST /api/v1/admin/tsdb/delete_series,POST /loki/api/v1/delete,POST /-/quit,POST /services/collector/ack,"+
		"POST /query/write?db=a,POST /query;/write,POST /write/query,POST /writes,POST /query%3F/write,POST /%77rite,POST /query?a=/write,"+
		"PUT /_security/user/_bulk,PUT /_snapshot/_bulk,PUT /%5Fscripts/_doc,PUT /.security/_doc/a,PUT /logs,PUT /logs/_settings,"+
		"POST /logs/_delete_by_query,POST /logs/_update_by_query,POST /logs/_doc/1/_close,POST /logs/_close", ",") {
		if !isUnlisted(nil, request) || !isUnlisted(nil, "POST /write", request) || !isUnlisted(nil, request, "POST /write") {
			t.Errorf("%q passes, want it rejected", request)
		}
		if isUnlisted(PathList{"/*"}, request) {
			t.Errorf("%q is rejected although all paths are listed", request)
		}
	}
}

func TestPathList(t *testing.T) {
	list := PathList{"/orders", "/hooks/*", "/a%2Fb/"}
	for path, want := range map[string]bool{
		"/orders": true, "/orders/": true, "/hooks": true, "/hooks/a/b": true, "/a%2Fb": true,
		"": false, "/": false, "/orders/1": false, "/orders2": false, "/Orders": false, "/hooks2": false, "/hooks%2Fa": false, "/a/b": false,
	} {
		if got := list.Has(path); got != want {
			t.Errorf("%q: got %t, want %t", path, got, want)
		}
	}
}
