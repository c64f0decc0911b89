package configs

import (
	"strings"
	"testing"
)

func TestGatewayKeys(t *testing.T) {
	const core = "sidecar.upstreams.core."
	const withNamesrv, withURL = "sidecar: {upstreams: {core: {kind: rocketmq, namesrv: ['a:1']}}}", "sidecar: {upstreams: {core: {kind: rocketmq, url: ['wss://a', 'tls://b']}}}"
	for _, c := range []struct{ file, set, url, problem string }{
		{"", core + "url=wss://a", "wss://a", ""},
		{withNamesrv, core + "url=wss://a", "wss://a", ""},
		{withURL, core + "namesrv=a:1", "", ""},
		{withURL, core + "tls.ca=ca.pem", "wss://a,tls://b", ""},
		{withURL, core + "tls={enabled: false, ca: ca.pem}", "", "is false"},
		{withURL, "sidecar.upstreams.core={url: 'wss://a', namesrv: ['a:1']}", "", "want namesrv or url, not both"},
		{"", "sidecar.upstreams.core={url: 'ws://a', tls: {enabled: true}}", "", "ws:// is not encrypted"},
		{"", core + "url=tcp://a", "", "is not a gateway's URL"},
		{"roles: [sidecar]", "gateway.listen=0.0.0.0:443", "", "needs the role namesrv or broker"},
		{"", "gateway.listen=0.0.0.0:9876", "", "uses the port of namesrv.listen"},
		{"", "gateway.tls.cert=core.pem", "", "want both cert and key"},
	} {
		config, err := Loader{Set: []string{c.set}}.Parse([]byte(c.file))
		if err != nil || c.problem != "" {
			if err == nil || c.problem == "" || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%s with %s: got %v, want %q", c.file, c.set, err, c.problem)
			}
			continue
		}
		if u := config.Sidecar.Upstreams["core"]; u.URL != c.url || (len(u.Namesrv) > 0) == (c.url != "") {
			t.Errorf("%s with %s: got the url %q and the name servers %q", c.file, c.set, u.URL, u.Namesrv)
		}
	}
}
