package test

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/cluster/controller/admin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar"
)

//go:generate go test -run ^TestEveryRequestCodeIsServedOrExplained$ . -update

var update = flag.Bool("update", false, "rewrite the generated pages")

// unsupported says why a request code is answered with code 3, where the answer does not
// say it (the Refusals functions). A code that a role serves must not be here, and one that none
// serves must.
var unsupported = map[string][]protocol.RequestCode{
	"sent to clients, never to a server": {
		protocol.CheckTransactionState, protocol.NotifyConsumerIDsChanged, protocol.ResetConsumerClientOffset,
		protocol.GetConsumerStatusFromClient, protocol.PushReplyMessageToClient,
	},
	"Apache does not serve it either": {
		protocol.QueryBrokerOffset, protocol.GetTopicConfigList, protocol.GetTopicNameList, protocol.TriggerDeleteFiles,
		protocol.GetClientConfig, protocol.SuspendConsumer, protocol.ResumeConsumer, protocol.ResetConsumerOffsetInConsumer,
		protocol.ResetConsumerOffsetInBroker, protocol.AdjustConsumerThreadPool, protocol.WhoConsumeTheMessage,
		protocol.RegisterFilterServer, protocol.RegisterMessageFilterClass,
	},
	"acting masters are not supported": {905},
}

// TestEveryRequestCodeIsServedOrExplained holds docs/contributing/request-codes.md against
// the roles' own tables.
func TestEveryRequestCodeIsServedOrExplained(t *testing.T) {
	served := map[string][]protocol.RequestCode{
		"name server": namesrv.Codes(), "broker": broker.Codes(), "sidecar": sidecar.Codes(), "controller": admin.Codes(),
	}
	var page strings.Builder
	page.WriteString(codesHeader)
	for _, code := range protocol.RequestCodes() {
		fmt.Fprintf(&page, "| %d | %s |", code, code)
		any := false
		for _, role := range []string{"name server", "broker", "sidecar", "controller"} {
			mark := "  "
			if slices.Contains(served[role], code) {
				mark, any = "x ", true
			}
			fmt.Fprintf(&page, " %s|", mark)
		}
		reason := cmp.Or(broker.Refusals()[code], admin.Refusals()[code])
		for why, codes := range unsupported {
			if slices.Contains(codes, code) {
				reason = why
			}
		}
		switch {
		case any && reason != "":
			t.Errorf("%d %s is served and explained as unsupported (%s)", code, code, reason)
		case !any && reason == "":
			t.Errorf("%d %s is neither served nor explained", code, code)
		}
		fmt.Fprintf(&page, " %s |\n", reason)
	}
	fixture.Page{
		Path: "../docs/contributing/request-codes.md", Title: "Request codes", Source: "the roles' handler tables and `test/compatibility_test.go`",
		Body: page.String(),
	}.Check(t, *update)
}

const codesHeader = `The table has every request code of Apache RocketMQ 5.4.0 and Sluice's own. An x marks the roles that serve it. A request that a role does
not serve gets code 3, with the reason or the remark " request type N not supported", and the connection stays open.
[Protocol](protocol.md) describes the responses.

| code | name | name server | broker | sidecar | controller | why not |
|---|---|---|---|---|---|---|
`
