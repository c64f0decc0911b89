package kafka

import (
	"crypto/tls"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl"
)

func TestPlainNeedsTLSOrAChoice(t *testing.T) {
	for _, c := range []struct {
		options Options
		want    bool
	}{
		{Options{URL: "kafka://k"}, false}, {Options{URL: "kafka://k", SASL: "auto"}, false}, {Options{URL: "kafka://k", SASL: "plain"}, true},
		{Options{URL: "tls://k"}, true}, {Options{URL: "kafka://k", TLS: new(tls.Config)}, true},
	} {
		c.options.User, c.options.Password = "edge", "secret"
		d, err := New(c.options)
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.ContainsFunc(d.cluster.mechanisms, func(m sasl.Mechanism) bool { return m.Name() == plainName }); got != c.want {
			t.Errorf("%+v: tries PLAIN: %t, want %t", c.options, got, c.want)
		}
	}
}
