package console_test

import (
	"bytes"
	"net/http"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestFailedCallSaysWhetherTheEdgeIsOffline(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		root, _, uplink := startShop(t, fleet.Off)
		if _, body := root.expect(livePath, "", http.StatusBadGateway); bytes.Contains(body, []byte(`"offline"`)) {
			t.Errorf("an edge that rejects calls is reported as %s", body)
		}
		uplink.dead.Store(true)
		root.expect(livePath, "", http.StatusBadGateway, `"offline":true`)
	})
}
