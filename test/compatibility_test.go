package test

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/controller/admin"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar"
)

var update = flag.Bool("update", false, "regenerate the request codes in docs/COMPATIBILITY.md")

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

// TestEveryRequestCodeIsServedOrExplained holds docs/COMPATIBILITY.md against
// the roles' own tables.
func TestEveryRequestCodeIsServedOrExplained(t *testing.T) {
	served := map[string][]protocol.RequestCode{
		"name server": namesrv.Codes(), "broker": broker.Codes(), "sidecar": sidecar.Codes(), "controller": admin.Codes(),
	}
	const path = "../docs/COMPATIBILITY.md"
	onDisk, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ := bytes.Cut(onDisk, []byte(codesHeader))
	var page bytes.Buffer
	page.Write(text)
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
	if *update {
		if err := os.WriteFile(path, page.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !bytes.Equal(onDisk, page.Bytes()) {
		t.Errorf("%s is not what the tables say; write it with go test ./test -run %s -update", path, t.Name())
	}
}

// codesHeader starts the table of request codes, which is the generated end of the page.
const codesHeader = `| code | name | name server | broker | sidecar | controller | why not |
|---|---|---|---|---|---|---|
`
