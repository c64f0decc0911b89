package configs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func httpUpstream(keys string) string {
	return "{roles: [sidecar], sidecar: {upstreams: {up: {kind: http, " + keys + "}}, routes: [{topics: ['*'], upstream: up}]}}"
}

func TestHTTPUpstreamErrors(t *testing.T) {
	const url, input = "url: 'http://h/', ", "url: 'http://h/v1/topics/{topic}/messages"
	causes := map[string]string{}
	for keys, cause := range map[string]string{
		"format: lines":                                                    "must be given for kind http",
		"url: 'http://u:hunter2@h/'":                                       "must not contain credentials",
		"url: 'http://h/a b?key=hunter2'":                                  "percent-encoded",
		"url: ['http://a/', 'http://b/']":                                  "takes one URL",
		input + "?split=lines'":                                            "remove split",
		input + "?tag=t', format: lines":                                   "no query with format lines",
		url + "tls: {enabled: true}":                                       "must begin with https://",
		url + "password: hunter2":                                          "no effect without user",
		url + "user: 'a:b'":                                                "no colon",
		url + "user: u, token: hunter2":                                    "either user and password, or a token",
		url + `token: "hunter2\nX: y"`:                                     "line break",
		url + "headers: [{name: 'X-Key: hunter2', value: v}]":              "without a colon",
		url + "headers: [{name: content-length, value: '1'}]":              "cannot be configured",
		url + "headers: [{name: X-Key}]":                                   "value: must be given",
		url + `headers: [{name: X-Key, value: "hunter2\rx"}]`:              "line break",
		url + "headers: [{name: A, value: v}, {name: a, value: w}]":        "set already",
		url + "token: hunter2, headers: [{name: Authorization, value: v}]": "set already",
	} {
		causes[httpUpstream(keys)] = cause
	}
	checkErrors(t, "sluice.yaml", causes)
}

func TestChangedHeaderFileAndQueryAreMaskedChanges(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	read := func(secret string) *Config {
		if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := parseFile("sluice.yaml", httpUpstream("url: 'https://hooks.in.the.example.com/in/"+strings.Repeat(secret, 3)+"/{property.device_name}?t={topic}&sig="+secret+"', headers: [{name: X-Key, value: '${file:"+file+"}'}]"))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	before, after := read("hunter1"), read("hunter2")
	if got := after.Sidecar.Upstreams["up"].Headers[0].Value; got != "hunter2" || !slices.Contains(after.Files(), file) {
		t.Errorf("the value is %q, and the watched files are %q", got, after.Files())
	}
	changes := Diff(before, after)
	if len(changes) != 2 || changes[0].New != `"https://hooks.in.the.example.com/in/********/{property.device_name}?t={topic}&sig=********"` || strings.Contains(changes[1].New, "hunter") || changes[1].Restart {
		t.Errorf("%+v", changes)
	}
}

func TestSecretsInAURLAreNotShownForAnyKind(t *testing.T) {
	const secret = "SECRET0123456789abcdefgh"
	for _, kind := range []string{"http", "mqtt", "kafka", "nats"} {
		for _, scheme := range []string{"https", "wss", "htp"} {
			url := scheme + "://h/" + secret + "-{topic}?sig=" + secret
			c, err := parseFile("sluice.yaml", strings.Replace(httpUpstream("url: '"+url+"'"), "kind: http", "kind: "+kind, 1))
			shown := fmt.Sprint(err)
			if err == nil {
				shown = fmt.Sprint(Diff(new(Config), c))
			}
			if strings.Contains(shown, secret) {
				t.Errorf("%s with %s shows %s", kind, scheme, shown)
			}
		}
	}
}

func TestEachURLOfAListKeepsItsHost(t *testing.T) {
	const list = "wss://first.nats.example.com:443, wss://second.nats.example.com/nats?sig="
	if got := withoutSecrets(list + "hunter2"); got != list+masked {
		t.Errorf("got %s", got)
	}
}
