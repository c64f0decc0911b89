package httpapi

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// storedProperties returns the properties of a relayed POST. more has alternating names and values.
func storedProperties(target, headers string, more ...string) []byte {
	properties := message.AppendProperty(nil, httpprops.RelayRequest, "POST "+target)
	properties = message.AppendProperty(properties, httpprops.RelayHeaders, headers)
	for i := 0; i < len(more); i += 2 {
		properties = message.AppendProperty(properties, more[i], more[i+1])
	}
	return properties
}

func TestSeriesNames(t *testing.T) {
	const push = "/loki/api/v1/push"
	as := func(mediaType, encoding string, more ...string) []string {
		return append([]string{httpprops.ContentType, mediaType, httpprops.ContentEncoding, encoding}, more...)
	}
	const protobuf, version2 = "application/x-protobuf", "application/x-protobuf;proto=io.prometheus.write.v2.Request"
	for _, c := range []struct {
		target, headers string
		more            []string
		want            string
	}{
		{push, "", nil, push},
		{push + "/?a=1", "X-Request-Id=7&X-Scope-Orgid=", as("application/json", "gzip"), push},
		{push, "x-scope-orgid=shop", nil, push + ";X-Scope-OrgID=shop"},
		{push, "Projectid=2&Accountid=1", nil, push + ";AccountID=1;ProjectID=2"},
		{push, "Accountid=1%3BProjectID%3D2", nil, push + ";AccountID=1%3BProjectID%3D2"},
		{push, "Accountid=it's+%C2%BB$%FF", nil, push + ";AccountID=it%27s%20%C2%BB%24%FF"},
		{push, "", []string{cargo.PropertyEdge, "hop", origin.Property, "site:1"}, "site%3A1:" + push},
		{"/v1/logs", "", as("application/json", ""), "/v1/logs"},
		{"/v1/logs", "", as(protobuf, "gzip"), "/v1/logs"},
		{"/v1/traces", "Qw-Otel-Traces-Index=a", nil, "/v1/traces;qw-otel-traces-index=a"},
		{"/receive", "Thanos-Tenant=a", as(protobuf, "snappy"), "/receive;THANOS-TENANT=a"},
		{"/receive", "", as(version2, "snappy"), "/receive"},
		{"/receive", "", as(protobuf, "snappy, gzip", httpprops.RelayCompression, httpprops.InGzip), "/receive"},
		{"/receive", "", as(protobuf, "snappy", httpprops.RelayCompression, httpprops.InZlib), "/receive"},
		{"/api/v1/write", "", as(protobuf, "zstd"), "/api/v1/write"},
		{"/write?db=plant&rp=week&precision=s", "", nil, "InfluxDB;db=plant"},
		{"/api/v2/write?bucket=plant/week&org=o", "", as("", "gzip"), "InfluxDB;db=plant"},
		{"/api/v3/write_lp?db=plant", "X-Greptime-Db-Name=a", nil, "InfluxDB;db=plant;X-Greptime-DB-Name=a"},
		{"/services/collector/event", "X-Scope-Orgid=a", nil, "Splunk"},
		{"/services/collector/raw?channel=1", "", nil, "Splunk"},
		{"/index/_bulk", "X-Scope-Orgid=a", []string{cargo.PropertyEdge, "site"}, ""},
		{"/index/_doc/1", "", nil, ""},
		{"/write", "", nil, ""},
		{"/.." + push, "", nil, ""},
	} {
		if got := SeriesOf(storedProperties(c.target, c.headers, c.more...)); got != c.want {
			t.Errorf("%s with %q and %q has the series %q, want %q", c.target, c.headers, c.more, got, c.want)
		}
	}
	if r := Relayed(message.AppendProperty(nil, httpprops.ContentType, protobuf)); r != nil {
		t.Errorf("an ordinary message is the request %v", r)
	}
}

func TestLongSeriesNamesAreBoundedAndDistinct(t *testing.T) {
	long, seen := strings.Repeat("x", 1000), map[string]bool{}
	for _, edge := range []string{"", long + "a", long + "b"} {
		for _, tenant := range []string{long + "a", long + "b"} {
			name := SeriesOf(storedProperties("/v1/logs", "Accountid="+tenant, cargo.PropertyEdge, edge))
			if len(name) > maxSeriesName || seen[name] {
				t.Errorf("the name %q is too long or taken", name)
			}
			seen[name] = true
		}
	}
}
