//go:build release

package release

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// This file has the steps of the scenario for admin listeners and operators' commands.

// quietEdge is a core's list with an edge that has every field, and a series in every fleet metric.
// A running edge would take three minutes to become quiet.
const quietEdge = `{"saved_at":"2026-01-01T00:00:00Z","edges":[{"id":"quiet","address":"127.0.0.1","state":"quiet",
"silent_ns":3600000000000,"report_age_ns":3600000000000,"version":"1.0.0","forwarding":"online","budget_low":true,
"backlog":1,"oldest_age_ns":1000000000,"gaps":1,"dead_letters":1,"undelivered":1,"loss_age_ns":3600000000000,"interval_ns":60000000000}]}`

// prepareAdminListeners configures the core before its start, and returns the flags for the edge.
func (s *scenario) prepareAdminListeners() (edgeFlags []string) {
	s.coreAdmin = endpoint{s.t, "core admin", "tcp", harness.FreeAddr(s.t)}
	s.edgeAdmin = endpoint{s.t, "edge admin", "tcp", harness.FreeAddr(s.t)}
	s.core.editConfig("roles:", fmt.Sprintf("admin: {listen: %q}\nroles:", s.coreAdmin.address))
	dir := filepath.Join(s.core.data, "broker", "config")
	check(s.t, os.MkdirAll(dir, 0o700))
	check(s.t, os.WriteFile(filepath.Join(dir, "edges.json"), []byte(quietEdge), 0o600))
	return []string{"--set", "admin.listen=" + s.edgeAdmin.address}
}

// inspectAdminListeners first gives the core a group with a member, lag and a dead letter.
func (s *scenario) inspectAdminListeners() {
	broker := connect(s.t, s.core.broker, admin)
	broker.call(protocol.Heartbeat, nil, []byte(`{"clientID":"test","consumerDataSet":[{"groupName":"readers","consumeType":"CONSUME_PASSIVELY",
		"messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET","subscriptionDataSet":[{"topic":"readings","subString":"*"}]}]}`))
	first := broker.expect("readings", "text")[0]
	broker.commitOffset("readers", "readings", 1)
	broker.call(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Group: "readers", Offset: first.PhysicalOffset, DelayLevel: -1}, nil)
	broker.expect(message.DeadLetterTopic("readers"), "text")

	for _, listener := range []endpoint{s.coreAdmin, s.edgeAdmin} {
		s.inspectMonitoring(listener)
		s.record(listener, http.StatusOK, "GET /readyz", "")
		s.request(listener, http.StatusFound, "GET /", "")
		s.request(listener, http.StatusOK, "GET /console/", "")
	}
	s.record(s.coreAdmin, http.StatusOK, "GET /readyz?role=namesrv", "")
	s.request(s.coreAdmin, http.StatusNotFound, "GET /readyz?role=sidecar", "")
	s.request(s.edge.http, http.StatusOK, "GET /console/", "")
	s.record(s.edge.control, http.StatusOK, "GET /v1/listeners", "")
}

func (s *scenario) inspectMonitoring(listener endpoint) {
	s.t.Helper()
	s.record(listener, http.StatusOK, "GET /v1/status", "")
	s.record(listener, http.StatusOK, "GET /healthz", "")
	s.seen.addMetrics(listener.name, s.request(listener, http.StatusOK, "GET /metrics", ""))
}

func (s *scenario) administerCore() {
	target := []string{"-n", s.core.namesrv, "--timeout", "1m"}
	s.recordCommand("topic create extra --json", target...)
	s.recordCommand("user create app --json", append(target, "--password-file", tempFile(s.t, "password", "secret"))...)
	s.core.awaitRoutes("extra", message.DeadLetterTopic("readers"))
	for _, command := range []string{
		"send extra text", "topic list", "topic describe readings", "topic update extra --write-queues 1", "topic delete extra --yes",
		"cluster list", "edge list", "edge forget quiet --yes",
		"group list", "group describe readers", "group lag readers", "group dlq list readers", "group dlq redeliver readers --yes",
		"group reset cli --to earliest --yes", "group create extra", "group delete extra --yes",
		"user update app --enabled=false --yes", "user list",
		"acl grant app Topic:readings --actions pub --from 127.0.0.1", "acl list", "acl revoke app --all --yes", "user delete app --yes",
	} {
		s.recordCommand(command+" --json", target...)
	}
	s.recordCommand("version --json")
	s.recordCommand("config check --json", s.core.config)
	s.recordCommand("config show --json -c", s.core.config)
	s.recordCommand("config diff --json --data", s.core.data)
	s.recordCommand("reload --json --data", s.core.data)
}
