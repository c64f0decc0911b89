//go:build release

package release

import (
	"net/http"
	"path/filepath"
	"regexp"
)

var portAsKey = regexp.MustCompile(`"\d+":`)

// operateGateway is the step of the scenario for a core that edges join.
func (s *scenario) operateGateway() {
	c := startGatewayCore(s.t, s.version)
	defer c.Stop()
	s.recordCommand("init --json --address", c.link.address, "-c", filepath.Join(s.t.TempDir(), "core.yaml"))
	s.recordCommand("join --json", c.token(s.version, "--id", "plant-7"))
	gateway := c.control()
	gateway.name = "gateway"
	s.recordHealthy(func() { s.inspectMonitoring(gateway) })
	contact := s.request(gateway, http.StatusOK, "GET /v1/contact", "")
	s.seen.addJSON(s.t, "GET /v1/contact", portAsKey.ReplaceAllString(contact, `"PORT":`))
	s.record(gateway, http.StatusOK, "POST /v1/status/dismiss", "")
	for _, command := range []string{
		"edge token", "edge revoke plant-7 --yes", "authority rotate", "authority retire", "status dismiss",
		"group create workers", "group update workers --priority-factor 50",
	} {
		s.recordCommand(command+" --json -c", c.config)
	}
}
