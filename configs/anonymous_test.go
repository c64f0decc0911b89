package configs

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

func TestClosedListeners(t *testing.T) {
	const (
		user        = "users: [{user: u, password: p}]"
		certificate = "tls: {cert: c, key: k}"
		mutual      = "tls: {cert: c, key: k, client_ca: a}"
		signed      = "access: {authentication: true, admin: {user: a, password: p}}\n"
		pair        = "cluster: {members: [a=10.0.0.1, b=10.0.0.2], witness: w=10.0.0.3}\naccess: {peer_secret_file: p}\nsidecar.upstreams.core.namesrv: [core:9876]\n"
	)
	for _, c := range []struct{ text, want string }{
		{"{}", ""},
		{"sidecar.inputs.http: {listen: 0.0.0.0:9801}", "sidecar.inputs.http.listen"},
		{"sidecar.inputs.http: {listen: '[::]:9801', anonymous: false, " + certificate + "}", "sidecar.inputs.http.listen"},
		{"sidecar.inputs.http: {listen: '[::1]:9801'}", ""},
		{"sidecar.inputs.http: {listen: 0.0.0.0:9801, anonymous: true}", ""},
		{"sidecar.inputs.http: {listen: 0.0.0.0:9801, " + user + "}", ""},
		{"sidecar.inputs.http: {listen: 0.0.0.0:9801, " + mutual + "}", ""},
		{signed + "sidecar.inputs.http: {listen: 0.0.0.0:9801}", ""},
		{"sidecar.inputs: {http: {" + user + "}, mqtt: {listen: edge.example.com:1883}}", "sidecar.inputs.mqtt.listen"},
		{"sidecar.inputs.mqtt: {listen: 0.0.0.0:1883, password_file: passwd}", ""},
		{"sidecar.inputs.mqtt: {listen: 'unix:/run/mqtt'}", ""},
		{"sidecar.inputs.syslog: {tcp: 0.0.0.0:514, udp: 0.0.0.0:514}\nadmin: {listen: 0.0.0.0:9880}", ""},
		{"roles: [broker]\nnamesrv: {listen: 0.0.0.0:9876}\nbroker: {listen: 10.0.0.1:10911}", "broker.listen"},
		{"roles: [controller]\ncontroller: {listen: 10.0.0.1:9878}", "controller.listen"},
		{"gateway: {listen: 0.0.0.0:9443, " + certificate + "}\nbroker: {anonymous: true}", "gateway.listen"},
		{"grpc: {listen: 0.0.0.0:8081}\nhttp: {listen: 0.0.0.0:9890}\nbroker: {anonymous: true}", "grpc.listen http.listen"},
		{"grpc: {listen: 0.0.0.0:8081}\nhttp: {listen: 0.0.0.0:9890}\nbroker: {" + mutual + "}", ""},
		{"roles: [sidecar]\ngrpc: {listen: 0.0.0.0:8081}\nsidecar.inputs.rocketmq: {" + user + "}", ""},
		{pair + "cluster.self: a", "sidecar.inputs.rocketmq.listen sidecar.inputs.http.listen"},
		{pair + "cluster.self: w", ""},
	} {
		config, err := Loader{Outside: true}.Parse([]byte(c.text))
		if err != nil {
			t.Errorf("%s\nis invalid: %v", c.text, err)
			continue
		}
		var got []string
		for _, p := range config.ClosedListeners() {
			key := keynames.Current(p.Key)
			got = append(got, key)
			if want := strings.TrimSuffix(key, "listen") + "anonymous: true"; !strings.Contains(p.Text, want) {
				t.Errorf("the problem is %q, want it to name %q", p.Text, want)
			}
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s\nhas the closed listeners %q, want %q", c.text, got, c.want)
		}
	}
}

func TestABrokerConfServesOtherHostsUnlessAKeySaysOtherwise(t *testing.T) {
	for setting, want := range map[string]int{"namesrv.listen=0.0.0.0:9876": 0, "broker.anonymous=false": 1} {
		c, err := Loader{File: "broker.conf", Set: []string{"roles=namesrv,broker", setting}}.Parse([]byte("brokerIP1=10.0.0.1\n"))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.ClosedListeners(); len(got) != want {
			t.Errorf("with %s, the closed listeners are %v, want %d", setting, got, want)
		}
	}
}

func TestRequiredTLSNeedsACertificateOrAnAuthority(t *testing.T) {
	const authority = "gateway: {authority: a.pem}\n"
	for text, valid := range map[string]bool{
		"broker.tls.required: true":                                             false,
		authority + "broker.tls.required: true":                                 true,
		authority + "roles: [broker]\nnamesrv.tls.required: true":               true,
		authority + "broker.tls.client_ca: ca.pem":                              false,
		authority + "sidecar.inputs.rocketmq.tls.required: true":                false,
		authority + "roles: [controller]\ncontroller.tls.required: true":        false,
		authority + "roles: [broker, controller]\ncontroller.tls.required: yes": true,
	} {
		c, err := Loader{Outside: true}.Parse([]byte(text))
		if (err == nil) != valid || valid && len(c.Mistakes()) > 0 {
			t.Errorf("%s\ngives %v, want valid and without mistakes: %t", text, err, valid)
		}
	}
}

func TestACoreWithAnAuthorityNotesPlainTextFromOtherHosts(t *testing.T) {
	const core = "roles: [namesrv]\ngateway: {authority: a.pem}\naccess.authentication: true\n"
	for text, want := range map[string]bool{
		"namesrv: {listen: 0.0.0.0:9876}":                         true,
		"namesrv: {listen: 0.0.0.0:9876, tls: {required: true}}":  false,
		"namesrv: {listen: 0.0.0.0:9876, tls: {required: false}}": false,
		"namesrv: {listen: 127.0.0.1:9876}":                       false,
	} {
		c, err := Loader{Outside: true}.Parse([]byte(core + text))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(strings.Join(c.Notes(), "\n"), "namesrv.tls.required"); got != want {
			t.Errorf("%s has the notes %q, want one about plain text: %t", text, c.Notes(), want)
		}
	}
}

func TestExamplesGiveOtherHostsALogin(t *testing.T) {
	files, err := filepath.Glob("examples/*.yaml")
	must(t, err)
	for _, file := range append(files, "../systemd/sluice.yaml") {
		c := load(t, Loader{File: file, Outside: true})
		if closed := c.ClosedListeners(); len(closed) > 0 {
			t.Errorf("got %v, want no listener that refuses other hosts", closed)
		}
	}
}
