package lanerule

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestFilterSeesTheSeries(t *testing.T) {
	c, err := Rule{Filter: "(site IS NULL OR site = 'a') AND (" + WithoutSeries("/v1/logs") + ")"}.Compile()
	if err != nil {
		t.Fatal(err)
	}
	full := strings.Repeat("x", message.MaxPropertiesLen-45)
	for i, m := range []struct {
		request, name, value string
		want                 bool
	}{
		{"", "site", "a", true},
		{"POST /hook", "", "", true},
		{"POST /v1/traces", "site", "a", true},
		{"POST /v1/traces", "site", "b", false},
		{"POST /v1/traces", "other", full, true},
		{"POST /v1/logs", "other", full, false},
		{"POST /v1/logs", PropertySeries, "/v1/traces", false},
	} {
		properties := message.AppendProperty(message.AppendProperty(nil, httpprops.RelayRequest, m.request), m.name, m.value)
		if c.Selects(properties, bodyfield.Body{}) != m.want {
			t.Errorf("case %d, %q: want %t", i, m.request, m.want)
		}
	}
}
