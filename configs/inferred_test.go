package configs

import (
	"maps"
	"strings"
	"testing"
)

func soleUpstream(keys string) string {
	return "roles: sidecar\nsidecar.upstreams.hub: {" + keys + "}\n"
}

func TestShortFileEqualsTheFullOne(t *testing.T) {
	password := write(t, "s3cret\n")
	for keys, kind := range map[string]string{
		"namesrv: a:1": KindRocketMQ, "url: wss://a, group: g": KindRocketMQ,
		"url: nats://a, stream: S": KindNATS, "url: tls://a, stream: S": KindNATS,
		"url: [kafka://a, kafka://b]": KindKafka, "url: SASL_SSL://a": KindKafka, "url: a:9092, sasl: plain": KindKafka,
		"url: mqtts://a": KindMQTT, "url: wss://a, qos: 2": KindMQTT, "url: 'https://a/{topic}'": KindHTTP,
	} {
		keys += ", user: site, password_file: " + password
		short := parsed(t, Loader{}, soleUpstream(keys))
		full := parsed(t, Loader{}, soleUpstream(keys+", kind: "+kind)+"sidecar.routes: [{topics: '*', upstream: hub}]")
		if changes := Diff(full, short); len(changes)+len(short.Notes()) > 0 || CheckReload(full, short) != nil {
			t.Errorf("%s: changes %v, notes %q", keys, changes, short.Notes())
		}
		if login := short.Sidecar.Upstreams["hub"].Login(); login != (Login{User: "site", PasswordFile: password}) || len(short.Files()) != 1 {
			t.Errorf("%s: login %+v, watched files %q", keys, login, short.Files())
		}
	}
}

func TestKindOfACoreAndOfTheDefaultUpstream(t *testing.T) {
	for _, keys := range []string{"url: sluice://a:1", "token: '${env:UNSET}'"} {
		if kind := parsed(t, Loader{Outside: true}, soleUpstream(keys)).Sidecar.Upstreams["hub"].Kind; kind != KindRocketMQ {
			t.Errorf("%s: kind %s", keys, kind)
		}
	}
	for url, want := range map[string]string{"mqtt://a": KindMQTT, "wss://a": KindRocketMQ} {
		c := load(t, Loader{Environ: []string{"SLUICE_SIDECAR_UPSTREAMS_CORE_URL=" + url}})
		if kind := c.Sidecar.Upstreams["core"].Kind; kind != want {
			t.Errorf("%s: kind %s, want %s", url, kind, want)
		}
	}
}

func TestWhatDoesNotFollowMustBeWritten(t *testing.T) {
	checkErrors(t, "a.yaml", map[string]string{
		soleUpstream("url: wss://a"):                                          "hub.kind: must be given",
		soleUpstream("url: a:1883"):                                           "hub.kind: must be given",
		soleUpstream("linger: 1s"):                                            "hub: has no address",
		soleUpstream("url: mqtt://a, stream: S"):                              "hub.stream: applies only to kind nats",
		soleUpstream("namesrv: a:1, user: a"):                                 "hub.user: a has neither password nor password_file",
		soleUpstream("namesrv: a:1, user: a, access_key: b, password: c"):     "hub.access_key: is another name for user",
		soleUpstream("url: mqtt://a, user: a, password: b, password_file: c"): "want password or password_file, not both",
		"sidecar.upstreams: {a: {url: mqtt://a}, b: {url: mqtt://b}}":         "a.yaml:1: sidecar.routes: must be given for several upstreams",
	})
}

func TestReloadMovesTheDefaultRouteOnlyWithASoleUpstream(t *testing.T) {
	text := soleUpstream("url: mqtt://a")
	sole, two := parsed(t, Loader{}, text), parsed(t, Loader{}, text+"sidecar.upstreams.core.url: mqtt://b")
	must(t, CheckReload(sole, parsed(t, Loader{}, strings.Replace(text, "hub", "cloud", 1))))
	if CheckReload(sole, two) == nil || CheckReload(two, sole) == nil {
		t.Error("an added or a missing upstream has redirected all topics")
	}
}

func TestRocketMQLoginIsTheSameUnderBothNames(t *testing.T) {
	const hub = "sidecar.upstreams.hub."
	password := write(t, "s3cret")
	replica := func(keys string, set ...string) *Config {
		return parsed(t, Loader{Set: append(set, "sidecar.replication.role=master")}, soleUpstream("namesrv: a:1, "+keys))
	}
	want := replica("access_key: a, secret_key_file: " + password)
	for i, got := range []*Config{
		replica("user: a, password_file: " + password),
		replica("user: b, password_file: none", hub+"access_key=a", hub+"secret_key_file="+password),
		replica("access_key: b, secret_key_file: none", hub+"user=a", hub+"password_file="+password),
	} {
		login := got.Sidecar.Upstreams["hub"].Login()
		if login != want.Sidecar.Upstreams["hub"].Login() || !maps.Equal(got.SharedDigests(), want.SharedDigests()) {
			t.Errorf("form %d: the login %+v or its digests differ", i, login)
		}
	}
}
