package node_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/memnet"
)

func TestConsoleFollowsARoleChange(t *testing.T) {
	t.Parallel()
	p := newPair(t, memnet.New(), "sidecar").start()
	p.master.post("demo", "hello")
	const messages = "/console/api/sidecar/topics/demo/messages"
	expectRoles := func() {
		t.Helper()
		eventually(t, func() error { _, _, err := p.slave.request("GET", "/healthz", ""); return err })
		p.slave.expectHTTP("GET", "/console/", "", http.StatusOK)
		eventually(t, func() error { // the overview is cached
			if _, text, err := p.slave.request("GET", "/console/api/overview", ""); !strings.Contains(text, `"unavailable":"this replica is a slave`) {
				return errors.Join(err, errors.New(text))
			}
			return nil
		})
		p.slave.expectHTTP("GET", "/console/api/replicas", "", http.StatusOK, `"role":"slave"`)
		p.slave.expectHTTP("GET", messages, "", http.StatusServiceUnavailable, "is a slave")
		p.master.expectHTTP("GET", messages, "", http.StatusOK, `"items":[`)
	}
	expectRoles()
	p.switchRoles(handOver)
	expectRoles()
}
