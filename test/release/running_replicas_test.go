//go:build release

package release

import (
	"maps"
	"net/http"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/test/harness"
)

// This file has the steps of the scenario for replicas and controllers.

func (m *member) endpoint(name string) endpoint {
	return endpoint{m.t, name, "unix", m.controlSocket()}
}

// operateManualPair observes sidecars. The responses to changes are the status that is compared
// before, in a state that depends on timing.
func (s *scenario) operateManualPair() {
	pair := newSidecarPair(s.t, harness.FreeAddr(s.t))
	master, slave := pair[0].endpoint("sidecar master"), pair[1].endpoint("sidecar slave")
	pair[1].start(s.version)
	await(s.t, "the problem of a slave without a master", func() bool {
		status, err := pair[1].replicaStatus()
		return err == nil && status.Problem != ""
	})
	s.record(pair[1].endpoint("lone slave"), http.StatusOK, "GET /v1/replica", "")
	pair[0].start(s.version)
	awaitInSync(s.t, pair)
	await(s.t, "the end of the master's first attempt to reach its upstream", func() bool {
		status := decode[struct{ Upstreams []struct{ Verifying bool } }](s.t, master.expect(http.StatusOK, "GET /v1/status", ""))
		return len(status.Upstreams) == 1 && !status.Upstreams[0].Verifying
	})

	s.recordHealthy(func() {
		for _, listener := range []endpoint{master, slave} {
			s.inspectMonitoring(listener)
			s.record(listener, http.StatusOK, "GET /v1/replica", "")
		}
	})
	s.record(slave, http.StatusServiceUnavailable, "GET /readyz", "")
	s.record(slave, http.StatusServiceUnavailable, "GET /v1/gaps", "")
	s.record(master, http.StatusConflict, "POST /v1/replica/resync", "")
	s.request(slave, http.StatusOK, "POST /v1/replica/promote", "")
	awaitInSync(s.t, pair)
	s.request(master, http.StatusOK, "POST /v1/replica/resync", "")
	for _, m := range pair {
		m.Kill()
	}
}

// operateAutomaticGroup observes brokers and their controller. A sole voter stays the Raft leader on a slow machine.
func (s *scenario) operateAutomaticGroup() {
	voters := newControllers(s.t, 1, "timeout: 6s")
	brokers := newElectedBrokers(s.t, 2, voters)
	startAll(s.version, append(voters, brokers...))
	controller := voters[0].endpoint("controller")
	s.record(voters[0].endpoint("new controller"), http.StatusOK, "GET /v1/controller", "")
	s.request(controller, http.StatusOK, "POST /v1/controller/init", "")
	master, slaves := awaitInSync(s.t, brokers)
	if s.version == current { // a release is only observed with fewer fields before then
		await(s.t, "the slave's copy of the master's topics and groups", func() bool {
			status := slaves[0].endpoint("slave").expect(http.StatusOK, "GET /v1/status", "")
			return strings.Contains(status, `"system_topics"`) && strings.Contains(status, `"system_groups"`)
		})
	}

	s.recordHealthy(func() {
		for listener, role := range map[endpoint]string{master.endpoint("master"): "/v1/replica", slaves[0].endpoint("slave"): "/v1/replica", controller: "/v1/controller"} {
			s.inspectMonitoring(listener)
			s.record(listener, http.StatusOK, "GET "+role, "")
			s.seen.addMetrics(listener.name+" "+role, s.request(listener, http.StatusOK, "GET "+role+"/metrics", ""))
		}
		s.record(master.endpoint("master"), http.StatusOK, "GET /v1/replica/readyz", "")
		s.record(slaves[0].endpoint("slave"), http.StatusServiceUnavailable, "GET /v1/replica/readyz", "")
		s.record(slaves[0].endpoint("slave"), http.StatusOK, "GET /readyz?replica", "")
		s.record(controller, http.StatusOK, "GET /v1/controller/readyz", "")
		s.record(controller, http.StatusOK, "POST /v1/controller/replace?id="+voters[0].name, "")
		s.recordCommand("replica status --json --data", master.data)
		s.recordCommand("controller status --json --data", voters[0].data)
	})
}

// incidental matches the fields and series that a healthy group has only after a connection has failed.
var incidental = regexp.MustCompile(`\.(problem|reason|problems\[\]|warnings|warnings\[\]|health\[\].*)$| sluice_problems\b`)

// recordHealthy runs steps on a healthy group, and drops the fields that depend on its history.
func (s *scenario) recordHealthy(steps func()) {
	all := s.seen
	s.seen = surface{}
	steps()
	if s.version != current {
		maps.DeleteFunc(s.seen, func(item, _ string) bool { return incidental.MatchString(item) })
	}
	maps.Copy(all, s.seen)
	s.seen = all
}
