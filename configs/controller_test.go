package configs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const (
	localPeers  = "peers: [a=127.0.0.1:9879, b=127.0.0.1:2, c=localhost:3]"
	remotePeers = "peers: [a=h1:9879, b=h2:9879, c=h3:9879]"
	localThree  = "controllers: ['127.0.0.1:1', '127.0.0.1:2', '127.0.0.1:3']"
	autoBroker  = "role: auto, id: 1, "
)

// controllerWith returns --set flags for a controller, beside a broker, with the given keys.
func controllerWith(keys string, more ...string) []string {
	return append([]string{"roles=broker,controller", "controller={" + keys + "}"}, more...)
}

func TestValidateController(t *testing.T) {
	fixture.Slow(t)
	const onAll = "id: a, peer_listen: '0.0.0.0:9879', "
	validate(t, []validation{
		{"defaults", []string{"roles=controller"}, ""},
		{"beside all roles", []string{"roles=namesrv,broker,sidecar,controller"}, ""},
		{"unused section", []string{"controller={timeout: 1ms, peers: [x], listen: '127.0.0.1:9876'}"}, ""},
		{"three on one host", controllerWith("id: a, " + localPeers), ""},
		{"three hosts", controllerWith(onAll+remotePeers, peerSecret), ""},
		{"five", controllerWith(onAll+"peers: [a=h1:9879, b=h2:1, c=h3:1, d=h4:1, e=h5:1]", peerSecret), ""},
		{"no admin port", controllerWith("listen: ''"), ""},
		{"no id", controllerWith(localPeers), "controller.id: must be given"},
		{"unknown id", controllerWith("id: d, " + localPeers), `"d" is not in controller.peers`},
		{"bad id", controllerWith("id: a/b"), "controller.id: want a name"},
		{"peer without id", controllerWith("peers: ['h:1']"), "is not id=host:port"},
		{"peer with an empty id", controllerWith("id: a, peers: [a=h:1, =h:2, c=h:3]"), "want a name"},
		{"peer without port", controllerWith("id: a, peers: [a=h]"), "is not host:port"},
		{"duplicate id", controllerWith("id: a, peers: [a=h:1, a=h:2, c=h:3]"), "the ID a is given twice"},
		{"duplicate address", controllerWith("id: a, peers: [a=h:1, b=h:1, c=h:3]"), "h:1 is given twice"},
		{"two", controllerWith("id: a, peers: [a=h:1, b=h:2]"), "survive no more failures than 1"},
		{"four", controllerWith("id: a, peers: [a=h:1, b=h:2, c=h:3, d=h:4]"), "survive no more failures than 3"},
		{"seven", controllerWith("id: a, peers: [a=h:1, b=h:2, c=h:3, d=h:4, e=h:5, f=h:6, g=h:7]"), "want at most 5"},
		{"wildcard peer", controllerWith("id: a, peers: [a=0.0.0.0:9879]"), "cannot be dialled"},
		{"loopback and other hosts", controllerWith("id: a, peers: [a=127.0.0.1:9879, b=h:2, c=h:3]", peerSecret), "mixes the loopback address"},
		{"loopback peer port", controllerWith("id: a, "+remotePeers, peerSecret), "but the others dial h1:9879"},
		{"no secret", controllerWith(onAll + remotePeers), "peer_secret_file: must be given: controller.peer_listen"},
		{"wildcard peer port alone", controllerWith(onAll, peerSecret), "list this controller as a=HOST:9879"},
		{"wildcard admin port", controllerWith("listen: '0.0.0.0:9878'"), "controller.advertise: must be given"},
		{"wildcard admin port with peers", controllerWith("listen: '0.0.0.0:9878', "+onAll+remotePeers, peerSecret), ""},
		{"wildcard admin address", controllerWith("advertise: '0.0.0.0:9878'"), "cannot be dialled"},
		{"half a certificate", controllerWith("tls: {cert: a.pem}"), "both cert and key"},
		{"short timeout", controllerWith("timeout: 1s"), "replicas report every 500ms"},
		{"shortest timeout", controllerWith("timeout: 1500ms"), ""},
		{"one port twice", controllerWith("listen: '127.0.0.1:9879'"), "uses the port of controller.listen"},
		{"broker's port", controllerWith("peer_listen: '127.0.0.1:10911'"), "uses the port of broker.listen"},
		{"VIP port", controllerWith("listen: '127.0.0.1:10909'"), "uses the port of broker.vip_channel"},
		{"replica's port", controllerWith("peer_listen: '127.0.0.1:10912'", brokerWith(autoBroker)...), "uses the port of broker.replication.listen"},
		{"any ports", controllerWith("listen: '127.0.0.1:0', peer_listen: '127.0.0.1:0'", brokerWith(autoBroker)...), ""},
	})
}

func TestValidateAutoReplication(t *testing.T) {
	const safe = autoBroker + localThree
	validate(t, []validation{
		{"broker", brokerWith(safe), ""},
		{"sidecar", sidecarWith(safe, "broker.flush=async"), ""},
		{"own controller", controllerWith("", brokerWith(autoBroker)...), ""},
		{"peers without the role", brokerWith(autoBroker, "controller={"+localPeers+"}"), ""},
		{"bad peers without the role", brokerWith(autoBroker, "controller.peers=h:1"), "is not id=host:port"},
		{"async ack", brokerWith(safe + ", ack: async"), "set ack: sync"},
		{"async broker", brokerWith(safe, "broker.flush=async"), "set broker.flush: sync"},
		{"async sidecar", sidecarWith(safe, "sidecar.flush=async"), "set sidecar.flush: sync"},
		{"Apache master", brokerWith(safe + ", protocol: rocketmq"), "protocol: rocketmq cannot be used with role: auto"},
		{"Apache slaves", brokerWith(safe + ", classic_allow: [10.0.0.2]"), "classic_allow: cannot be used with role: auto"},
		{"fixed master", brokerWith(safe + ", master: 'localhost:1'"), "the controllers name the master"},
		{"no id", brokerWith("role: auto, " + localThree), "needs an ID above 0"},
		{"broker id", brokerWith("role: auto, "+localThree, "broker.id=2"), ""},
		{"no controllers", brokerWith(autoBroker), "controllers: must be given"},
		{"duplicate controller", brokerWith(autoBroker + "controllers: ['localhost:1', 'localhost:1']"), "is given twice"},
		{"wildcard controller", brokerWith(autoBroker + "controllers: ['0.0.0.0:1']"), "cannot be dialled"},
		{"remote controller", brokerWith(autoBroker+"controllers: ['h:1'], "+onLAN, peerSecret), ""},
		{"no secret", brokerWith(autoBroker + "controllers: ['h:1'], " + onLAN), "peer_secret_file: must be given"},
		{"loopback replica", brokerWith(autoBroker+"controllers: ['h:1']", peerSecret), "the controller h:1 is on another host"},
		{"omitted peer", controllerWith("id: a, "+localPeers, brokerWith(autoBroker+"controllers: ['127.0.0.1:9879', '127.0.0.1:2']")...), "omits localhost:3"},
		{"controller without peers", controllerWith("", brokerWith(safe)...), "could elect a second master"},
		{"two stores", brokerWith(safe, sidecarWith(safe)...), "at most one store"},
	})
}

func TestControllerDefaultsAreResolved(t *testing.T) {
	const peers = "a=h1:9879,b=h2:9879,c=h3:9879"
	const three = "{b h2:9879} h2:9878 [h1:9879 h2:9879 h3:9879]"
	remote := controllerWith("id: b, listen: '0.0.0.0:9878', peer_listen: '0.0.0.0:9879'", brokerWith(autoBroker+onLAN, peerSecret)...)
	for _, tt := range []struct {
		loader Loader
		want   string // the controller, its admin address, and the replica's controllers
	}{
		{Loader{Set: controllerWith("", brokerWith(autoBroker)...)}, "{local } 127.0.0.1:9878 [127.0.0.1:9879]"},
		{Loader{Set: controllerWith("id: x, advertise: 'h:1'", brokerWith("role: master")...)}, "{x } h:1 []"},
		{Loader{Set: append(slices.Clone(remote), "controller.peers="+peers)}, three},
		{Loader{Set: remote, Environ: []string{"SLUICE_CONTROLLER_PEERS=" + peers}}, three},
		{Loader{Set: brokerWith(autoBroker), Environ: []string{"SLUICE_BROKER_REPLICATION_CONTROLLERS=localhost:1;[::1]:2"}},
			"{local } 127.0.0.1:9878 [localhost:1 [::1]:2]"},
	} {
		c := load(t, tt.loader)
		_, r, _ := c.Replicated()
		if have := fmt.Sprintf("%v %s %v", c.Controller.Self(), c.Controller.AdminAddress(c.Controller.Listen), r.Controllers); have != tt.want {
			t.Errorf("%+v: have %q, want %q", tt.loader, have, tt.want)
		}
	}
}

func TestElectedSidecarsAreNamedAfterTheirEdge(t *testing.T) {
	for keys, want := range map[string]string{
		"role: auto, " + localThree: "plant-7", "role: auto, group: g, " + localThree: "g", "role: master": "sidecar",
	} {
		if _, r, _ := load(t, Loader{Set: sidecarWith(keys, "sidecar.edge_id=plant-7")}).Replicated(); r.Group != want {
			t.Errorf("%s: group %q, want %q", keys, r.Group, want)
		}
	}
}

func TestWeakFailOverHasNotes(t *testing.T) {
	const safe = autoBroker + localThree
	for want, set := range map[string][]string{
		"":                           controllerWith("id: a, "+localPeers, brokerWith(autoBroker)...),
		"names no other voter":       controllerWith("", brokerWith(autoBroker)...),
		"has one controller":         brokerWith(autoBroker + "controllers: ['localhost:1']"),
		"the others dial 127.0.0.1:": controllerWith("id: b, " + localPeers),
		"without role: auto":         brokerWith("role: master, min_in_sync: 2, " + localThree),
		"give each node":             sidecarWith("role: auto, " + localThree),
		"streams[1].ack: is written": sidecarWith(safe, "sidecar.streams=[{name: a, topics: [a], ack: flushed}, {name: b, topics: [b], ack: written}]"),
		"is memory":                  sidecarWith(safe, "sidecar.streams=[{name: a, topics: [a], ack: memory}]"),
		"sent to /run/h.sock":        sidecarWith(safe, "sidecar.inputs.http.unix.path=/run/h.sock"),
		"sent to /run/m.sock":        sidecarWith(safe, "sidecar.inputs.mqtt.listen=unix:/run/m.sock"),
		"this host's files":          sidecarWith(safe, "sidecar.inputs.tail.files=[{paths: [/var/log/a], topic: a}]"),
	} {
		if notes := load(t, Loader{Set: set}).Notes(); len(notes) != min(len(want), 1) || !strings.Contains(strings.Join(notes, ""), want) {
			t.Errorf("%q: want %q, have %q", set, want, notes)
		}
	}
}

func TestAutoReloadRules(t *testing.T) {
	const others = "id: 1, min_in_sync: 2, " + localThree
	auto := brokerWith("role: auto, " + others)
	for _, tt := range []struct {
		old, next []string
		want      string
	}{
		{auto, append(slices.Clone(auto), "broker.replication.min_in_sync=1"), ""},
		{auto, brokerWith("role: master, " + others), "from auto to master while running; restart"},
		{brokerWith("role: slave, " + others), auto, "from slave to auto while running; restart"},
		{auto, append(slices.Clone(auto), "broker.replication.controllers=localhost:1"), "controllers: cannot change"},
		{controllerWith(""), controllerWith("timeout: 9s"), "controller.timeout: cannot change"},
	} {
		err := CheckReload(load(t, Loader{Set: tt.old}), load(t, Loader{Set: tt.next}))
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q to %q: want %q, have %v", tt.old, tt.next, tt.want, err)
		}
	}
}

func TestBrokerConfWithAutoRole(t *testing.T) {
	l := Loader{File: "broker.conf", Set: brokerWith(autoBroker + localThree)}
	c, err := l.Parse([]byte("brokerName=a\nlistenPort=20911\nflushDiskType=SYNC_FLUSH\n"))
	must(t, err)
	if _, r, _ := c.Replicated(); r.Role != ReplicationAuto || r.Listen != "127.0.0.1:20912" {
		t.Errorf("%+v", r)
	}
}

func FuzzControllerPeers(f *testing.F) {
	f.Add("a=h1:9879,b=[::1]:2;c = h:3,=,x")
	f.Add("a=h1:9879")
	f.Fuzz(func(t *testing.T, peers string) {
		c, err := Loader{Set: controllerWith("id: a, peer_listen: '0.0.0.0:9879'", peerSecret, "controller.peers="+peers)}.Load()
		if err == nil && (len(c.Controller.Voters()) != len(c.Controller.Peers) || len(c.Controller.Peers)%2 == 0 || c.Controller.Self().Address == "") {
			t.Errorf("accepted %q as %v", peers, c.Controller.Voters())
		}
	})
}
