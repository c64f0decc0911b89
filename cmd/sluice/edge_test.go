package main

import (
	"context"
	"encoding/json"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

func TestEdgeListMergesBrokersAndForgetRemoves(t *testing.T) {
	namesrv := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0").Addr(node.Namesrv)
	var tables []*fleet.Table
	for _, name := range []string{"a", "b"} {
		n := nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.name="+name, "broker.namesrv="+namesrv)
		tables = append(tables, n.Broker().Edges())
	}
	site := fleet.Peer{Addr: netip.MustParseAddr("192.0.2.7")}
	tables[0].Touch("plant7", site)
	tables[0].Touch("old", site)
	if err := tables[1].Report(fleet.Report{Edge: "plant7", Figures: fleet.Figures{
		Version: "1.2.3", Forwarding: "throttled", Backlog: 1200, OldestAge: 26 * time.Hour, DeadLetters: 3, Interval: time.Hour,
		Status: "degraded", Problem: "dead-letters", Undelivered: 1203,
	}}, site); err != nil {
		t.Fatal(err)
	}
	edge := func(args ...string) result { return call(t, nil, append([]string{"edge", "-n", namesrv}, args...)...) }
	want := regexp.MustCompile(`\nplant7 +online .* 1.2.3 +throttled +1203 +1d2h +0 +3 .* ago +too old +0 ?B +Has dead letters \[dead-letters, old-backlog\]\n` +
		`old +unreported .* ago +192.0.2.7( +-){6} +never +- +0 ?B +-\n1 online, 1 unreported, 0 quiet\n\nPROBLEM +WHAT TO DO\ndead-letters +'sluice dlq list' .*\n$`)
	var got result
	if harness.Eventually(func(context.Context) error { // until both brokers have registered
		if got = edge("list", "--wide"); !want.MatchString(got.out) {
			return errNoFleet
		}
		return nil
	}) != nil {
		t.Fatalf("got %+v", got)
	}
	narrow := "EDGE    STATE       LAST CONTACT  VERSION  UNDELIVERED  CONFIG   PROBLEM\n"
	if got = edge("list"); !strings.HasPrefix(got.out, narrow) || !strings.Contains(got.out, "1203         too old  Has dead letters [dead-letters, old-backlog]\n") {
		t.Errorf("got %+v", got)
	}
	var edges []fleet.Edge
	if got = edge("list", "pl*", "--json"); json.Unmarshal([]byte(got.out), &edges) != nil || len(edges) != 1 || edges[0].Backlog != 1200 {
		t.Errorf("got %+v", got)
	}
	if got = edge("list", "--state", "quiet", "--json"); got.out != "[]\n" || edge("list", "--state", "loud").code != exitUsage {
		t.Errorf("got %+v", got)
	}
	if got = edge("forget", "plant7", "typo"); got.code != exitFailure || got.out != "plant7: forgotten\n" || !strings.Contains(got.err, "no broker lists edge typo") {
		t.Errorf("got %+v", got)
	}
	if len(tables[0].List()) != 1 || len(tables[1].List()) != 0 {
		t.Errorf("left: %+v, %+v", tables[0].List(), tables[1].List())
	}
}

func TestEdgeListExplainsAServerWithoutEdges(t *testing.T) {
	namesrv := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0").Addr(node.Namesrv)
	got := call(t, nil, "edge", "list", "-n", namesrv, "--broker", namesrv) // it rejects the request code, as Apache's broker does
	if got.code != exitFailure || got.out != "" || !strings.Contains(got.err, "Apache's brokers") {
		t.Errorf("got %+v", got)
	}
}

func TestEdgeRequestsNeedASignature(t *testing.T) {
	addr := nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=[]",
		"access.authentication=true", "access.admin={user: admin, password: sesame}").Addr(node.Broker)
	for _, code := range []protocol.RequestCode{protocol.ReportEdge, protocol.ListEdges, protocol.ForgetEdge} {
		if resp, err := harness.Ask(t.Context(), addr, code, nil); err != nil || resp.ResponseCode() != protocol.NoPermission {
			t.Errorf("unsigned %v: %+v, %v", code, resp, err)
		}
	}
}
