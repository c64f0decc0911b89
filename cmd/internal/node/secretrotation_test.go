package node

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/kafka"
)

func TestSenderOutlastsOnlyANewSecretInItsFile(t *testing.T) {
	secret, file := filepath.Join(t.TempDir(), "secret"), filepath.Join(t.TempDir(), "sidecar.yaml")
	load := func(keys, text string) *configs.Config {
		fixture.WriteFile(t, secret, text)
		fixture.WriteFile(t, file, fmt.Sprintf(
			`{roles: [sidecar], sidecar: {upstreams: {up: {kind: kafka, url: "tls://127.0.0.1:1", %s}}, routes: [{topics: ["*"], upstream: up}]}}`, keys))
		loader := configs.Loader{File: file}
		c, err := loader.Load()
		fixture.Must(t, err)
		return c
	}
	sender, err := kafka.New(kafka.Options{URL: "tls://127.0.0.1:1"})
	fixture.Must(t, err)
	token, password := `token: "${file:`+secret+`}"`, `password: "${file:`+secret+`}"`
	for _, c := range []struct {
		old, next string
		want      bool
	}{
		{token, token, true}, {"user: a, " + password, "user: a, " + password, true},
		{"user: a, password_file: " + secret, "user: a, password_file: " + secret, true},
		{token, "", false}, {"user: a, " + password, "user: b, " + password, false}, {"token: a", "token: b", false},
	} {
		old, next := load(c.old, "first"), load(c.next, "second")
		if got := keepsSender(old, configs.Diff(old, next), "up", sender); got != c.want {
			t.Errorf("from {%s} to {%s}: keeps the sender: %t, want %t", c.old, c.next, got, c.want)
		}
	}
}
