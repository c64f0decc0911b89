package kafka

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestNextLoginUsesTheNewSecret(t *testing.T) {
	for _, o := range []Options{{URL: "tls://k", Token: "first"}, {URL: "tls://k", SASL: "plain", User: "edge", Password: "first"}} {
		d, err := New(o)
		fixture.Must(t, err)
		for _, want := range []string{"first", "second"} {
			_, login, err := d.cluster.mechanisms[0].Authenticate(t.Context(), "k")
			if err != nil || !strings.Contains(string(login), want) {
				t.Errorf("got the login %q and %v, want the secret %q", login, err, want)
			}
			d.Features().UseSecret("second")
		}
	}
}
