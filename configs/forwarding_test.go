package configs

import (
	"slices"
	"strings"
	"testing"
)

const (
	lake       = "lake: {url: 'kafka://127.0.0.1:9092'}"
	lakeRoute  = "routes: [{topics: [readings], upstream: lake}]"
	brokerOnly = "roles: [namesrv, broker]\n"
)

func parseText(text string) (*Config, error) { return Loader{File: "core.yaml"}.Parse([]byte(text)) }

func TestBrokerForwardsAllToItsSoleUpstream(t *testing.T) {
	c, err := parseText("broker: {upstreams: {" + lake + "}}")
	must(t, err)
	f := c.Forwarding()
	if c.Has(RoleSidecar) || f.Role != RoleBroker || f.Upstreams["lake"].Kind != KindKafka || len(c.Notes()) > 0 {
		t.Errorf("have the roles %q, the notes %q and %+v", c.Roles, c.Notes(), f)
	}
	if len(f.Routes) != 1 || f.Routes[0].Upstream != "lake" || !slices.Equal(f.Routes[0].Topics, []string{"*"}) {
		t.Errorf("have the routes %+v", f.Routes)
	}
}

func TestMistakesInABrokersRoutes(t *testing.T) {
	for text, want := range map[string]string{
		"roles: [broker, sidecar]\nbroker: {upstreams: {" + lake + "}}":                                     "a process forwards from one store",
		"sidecar: {edge_id: a}\nbroker: {upstreams: {" + lake + "}}":                                        "a process forwards from one store",
		brokerOnly + "broker: {upstreams: {" + lake + ", hook: {url: 'http://a/'}}}":                        "broker.routes: must be given for several upstreams",
		brokerOnly + "broker: {" + lakeRoute + "}":                                                          "broker.routes[0].upstream: there are no upstreams",
		brokerOnly + "broker: {upstreams: {self: {namesrv: ['127.0.0.1:9876']}}}":                           "own name server",
		brokerOnly + "broker: {upstreams: {far: {url: 'sluice://core:9443'}}}":                              "cannot join another core",
		brokerOnly + "broker: {upstreams: {far: {kind: rocketmq}}}":                                         "has no address",
		brokerOnly + "broker: {upstreams: {lake: {url: 'kafka://a:1', stream: S}}}":                         "broker.upstreams.lake.stream: applies only to kind nats",
		brokerOnly + "broker: {upstreams: {" + lake + "}, routes: [{topics: [a], to: lake}]}":               "upstream",
		brokerOnly + "broker: {upstreams: {lake: {url: 'kafka://a:1', topics: [a]}}}":                       "broker.routes",
		brokerOnly + "broker: {upstreams: {" + lake + "}, dead_letters: {max_bytes: 1KiB}}":                 "broker.dead_letters.max_bytes",
		brokerOnly + "broker: {upstreams: {" + lake + "}, replication: {role: master, protocol: rocketmq}}": "does not replicate what routes have sent",
	} {
		if _, err := parseText(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want an error with %q, got %v", text, want, err)
		}
	}
}

func TestReloadOfABrokersRoutes(t *testing.T) {
	none, sole, routed := brokerOnly, brokerOnly+"broker: {upstreams: {"+lake+"}}", brokerOnly+"broker: {upstreams: {"+lake+"}, "+lakeRoute+"}"
	for _, step := range []struct {
		from, to string
		allowed  bool
	}{
		{none, sole, true}, {none, routed, true}, {sole, routed, true}, {routed, none, true}, {sole, strings.ReplaceAll(sole, "lake", "pond"), true},
		{routed, sole, false}, // a truncated file would send all topics there
	} {
		old, err := parseText(step.from)
		must(t, err)
		next, err := parseText(step.to)
		must(t, err)
		if err := CheckReload(old, next); (err == nil) != step.allowed {
			t.Errorf("from %q to %q: got %v", step.from, step.to, err)
		}
	}
}

func TestOverlayCannotSetABrokersKeys(t *testing.T) {
	if err := (Overlay{Name: "overlay", Text: "broker: {upstreams: {lake: {rate: 1KiB}}}"}).Check(); err == nil {
		t.Error("the overlay is accepted")
	}
}
