package configs

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

const (
	declaredSecret = "access.peer_secret_file: /key\n"
	declaredCore   = declaredSecret + "cluster.members: [c=10.0.0.23, a=10.0.0.21, b=10.0.0.22]\n"
	declaredEdge   = declaredSecret + "cluster: {members: [a=10.0.0.21, b=10.0.0.22], witness: w=10.0.0.23}\n" +
		"sidecar.upstreams.core: {kind: rocketmq, namesrv: [core:9876]}\n"
	declaredNames    = declaredSecret + "cluster.members: [mq-1.example, mq-2.example, x=mq-3.example]\n"
	declaredLoopback = "cluster.members: ['a=127.0.0.1:7000', 'b=127.0.0.1:7010', c=127.0.0.2]\n"
)

// onMachine returns a Loader for a machine with one address. mq-2.example is 10.0.0.22, and mq-3.example loopback if the machine is mq-3.
func onMachine(name, address string, set ...string) Loader {
	lookup := func(host string) []netip.Addr {
		switch {
		case host == "mq-2.example":
			return []netip.Addr{netip.MustParseAddr("::ffff:10.0.0.22")}
		case host == name+".example" && name == "mq-3":
			return []netip.Addr{netip.MustParseAddr("127.0.1.1")}
		}
		return nil
	}
	return Loader{File: "f.yaml", Set: set, machine: &machine{name, []netip.Addr{netip.MustParseAddr(address)}, lookup}}
}

func TestClusterDerivesDefaults(t *testing.T) {
	for name, tt := range map[string]struct {
		file string
		l    Loader
		want []string // lines of Show, and parts of notes after "note: "
	}{
		"core": {declaredCore, onMachine("a", "10.0.0.22"), []string{
			"cluster.self: b", "roles: [namesrv, broker, controller]", "namesrv.listen: 0.0.0.0:9876", "broker.advertise: 10.0.0.22:10911",
			"broker.namesrv: [10.0.0.21:9876, 10.0.0.22:9876, 10.0.0.23:9876]", "broker.replication.role: auto", "broker.replication.id: 2",
			"broker.replication.advertise: 10.0.0.22:10912", "broker.replication.min_in_sync: 2", "controller.id: b", `controller.listen: ""`,
			"controller.peers: [a=10.0.0.21:9879, b=10.0.0.22:9879, c=10.0.0.23:9879]",
		}},
		"edge": {declaredEdge, onMachine("pi", "10.0.0.21"), []string{
			"roles: [sidecar, controller]", "sidecar.inputs.rocketmq.listen: 10.0.0.21:9800", "sidecar.inputs.http.listen: 10.0.0.21:9801",
			"sidecar.replication.advertise: 10.0.0.21:9802", "sidecar.replication.min_in_sync: 1", "broker.replication.role: none",
		}},
		"witness": {declaredEdge + "roles: [sidecar]", onMachine("pi", "10.0.0.23"), []string{"roles: [controller]", "controller.id: w"}},
		"behind NAT": {declaredEdge, onMachine("pi", "172.17.0.2", "cluster.self=b"), []string{
			"sidecar.inputs.rocketmq.listen: 0.0.0.0:9800", "sidecar.inputs.rocketmq.advertise: 10.0.0.22:9800",
		}},
		"local input": {declaredEdge + "sidecar.inputs: {rocketmq.listen: '127.0.0.1:9800', http.listen: ''}", onMachine("a", "::2"), []string{
			`sidecar.inputs.rocketmq.advertise: ""`, `sidecar.inputs.http.listen: ""`,
		}},
		"other ports": {declaredCore + "namesrv.listen: 0.0.0.0:1\nbroker: {listen: '0.0.0.0:2', replication.min_in_sync: 3}", onMachine("c", "::2"), []string{
			"broker.namesrv: [10.0.0.21:1, 10.0.0.22:1, 10.0.0.23:1]", "broker.advertise: 10.0.0.23:2", "broker.replication.min_in_sync: 3",
		}},
		"one machine": {declaredLoopback, onMachine("x", "::2", "cluster.self=b"), []string{
			"namesrv.listen: 127.0.0.1:7010", "broker.listen: 127.0.0.1:7011", "broker.replication.listen: 127.0.0.1:7012", "broker.vip_channel: false",
			"controller.peers: [a=127.0.0.1:7003, b=127.0.0.1:7013, c=127.0.0.2:9879]",
		}},
		"IPv6": {declaredSecret + "cluster.members: ['a=fd00::1', 'b=[fd00::2]', 'c/7=[fd00::3]:80']", onMachine("x", "fd00::3"), []string{
			"broker.replication.id: 7", `broker.namesrv: ["[fd00::1]:9876", "[fd00::2]:9876", "[fd00::3]:80"]`,
		}},
		"host name":     {declaredNames, onMachine("MQ-1.lan", "::2"), []string{"controller.id: mq-1", "broker.advertise: mq-1.example:10911"}},
		"DNS":           {declaredNames, onMachine("y", "10.0.0.22"), []string{"broker.replication.id: 2"}},
		"loopback name": {declaredNames, onMachine("mq-3", "::2"), []string{"controller.id: x"}},
		"other ID":      {declaredCore, onMachine("a", "::2", "broker.replication.id=9"), []string{"note: write a/9=HOST"}},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := tt.l.Parse([]byte(tt.file))
			must(t, err)
			notes := c.Notes()
			for _, want := range tt.want {
				if part, isNote := strings.CutPrefix(want, "note: "); isNote && len(notes) > 0 && strings.Contains(notes[0], part) {
					notes = notes[1:]
				} else if !slices.ContainsFunc(c.Settings(), func(s Setting) bool { return keynames.Current(s.Key)+": "+s.Value == want }) {
					t.Errorf("want %s", want)
				}
			}
			if len(notes) > 0 {
				t.Errorf("notes: %q", notes)
			}
		})
	}
}

func TestClusterErrors(t *testing.T) {
	for file, want := range map[string]string{
		declaredCore:                     "f.yaml:2: cluster.self: must be given, because no entry has this machine's IP address or its host name laptop",
		declaredLoopback:                 "a, b, c are all on this machine; name one of a, b, c with SLUICE_CLUSTER_SELF",
		declaredCore + "cluster.self: d": `want one of a, b, c, have "d"`,
		declaredCore + "cluster.self: a\nroles: [namesrv]":    "want broker or sidecar",
		declaredCore + "cluster.self: a\nbroker.flush: async": "is async",
		"cluster: {members: [a=h1, b=h2, c=h3], self: a}":     "access.peer_secret_file: must be given",
		"cluster.witness: w=h":                                "has no members",
		"cluster.members: [a=h1, b=h2]":                       "a pair needs a witness",
		"cluster.members: [10.0.0.1]":                         "write NAME=10.0.0.1",
		"cluster.members: [a=h1, a=h2]":                       "given twice",
		"cluster.members: [a=h1, x1=h2]":                      "a and x1 both get the ID 1; give one another, as in x1/ID=HOST",
		"cluster.members: ['a=h:1', 'b=h:4']":                 "at least 4 apart",
		"cluster.members: ['a=h:65533']":                      "no valid port",
		"cluster.members: [a=0.0.0.0]":                        "no host",
		"cluster.members: [a/0=h]":                            "an ID above 0",
		"cluster.members: [=h]":                               "needs a name",
	} {
		if _, err := onMachine("laptop", "10.9.9.9").Parse([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q, have %v", file, want, err)
		}
	}
}

func TestClusterIsCheckedOnAnyMachine(t *testing.T) {
	l := onMachine("laptop", "10.9.9.9")
	l.Outside = true
	for _, example := range []string{"core-auto", "edge-auto"} {
		l.File = "examples/" + example + ".yaml"
		if notes := load(t, l).Notes(); len(notes) != 1 || !strings.Contains(notes[0], "assuming a") {
			t.Errorf("%s: %q", example, notes)
		}
	}
}

// Stores record these IDs.
func TestMemberIDsAreFixed(t *testing.T) {
	for name, want := range map[string]int64{"a": 1, "Z": 26, "core-02": 2, "7": 7, "east": 13898, "mq-0": 45734} {
		if id := idOfName(name); id != want {
			t.Errorf("%s has the ID %d, want %d", name, id, want)
		}
	}
	c, err := onMachine("b", "::2").Parse([]byte(declaredEdge))
	must(t, err)
	if ids := c.DeclaredReplicas(); !slices.Equal(ids, []int64{1, 2}) {
		t.Errorf("the replicas are %v", ids)
	}
}

func FuzzClusterHost(f *testing.F) {
	for _, entry := range []string{"a=h", "a/2=[::1]:9", "h.example:1", "=", "a/="} {
		f.Add(entry)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		if h, problem := parseClusterHost(entry); problem == "" && (h.id < 1 || h.name == "" || badAddress(h.address(controllerPort, ":1")) != "") {
			t.Errorf("%q is accepted as %+v", entry, h)
		}
	})
}
