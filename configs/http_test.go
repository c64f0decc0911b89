package configs_test

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/configs"
)

func TestHTTPListenerOfACore(t *testing.T) {
	const secured = "\naccess: {authentication: true, admin: {user: root, password: root-secret}}"
	for text, want := range map[string]string{
		"http: {listen: '127.0.0.1:9890'}" + secured:                                         "",
		"http: {listen: '0.0.0.0:9890'}":                                                     "",
		"http: {listen: '0.0.0.0:9890', tls: {cert: c.pem, key: k.pem}}" + secured:           "",
		"http: {listen: '0.0.0.0:9890'}\nbroker: {tls: {cert: c.pem, key: k.pem}}" + secured: "",
		"http: {listen: '0.0.0.0:9890'}" + secured:                                           "a password needs TLS",
		"http: {listen: '0.0.0.0:9890'}\nroles: [sidecar]":                                   "sidecar.inputs.http.listen",
		"http: {listen: '0.0.0.0:9890'}\nroles: [broker]\nbroker: {namesrv: []}":             "needs a name server",
		"http: {listen: '127.0.0.1:10911'}":                                                  "broker.listen",
		"http: {listen: '9890'}":                                                             "http.listen",
		"http: {port: 9890}":                                                                 "listen",
	} {
		if _, err := (configs.Loader{}).Parse([]byte(text)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
