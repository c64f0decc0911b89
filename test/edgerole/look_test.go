package edgerole

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// look reads the edge's commands in each way that only looks.
func (s *commandedShop) look(want int) {
	s.t.Helper()
	for _, group := range []string{"", message.ToolsGroup, query.RedeliveryGroup, "sluice-bench"} {
		req := pull(group, "commands", "*")
		if group == "" {
			req.Code = int32(protocol.ReadMessages)
		}
		got := 0
		fixture.Must(s.t, message.EachRecord(s.local.callAt(s.local.broker, req).Body, func([]byte) bool { got++; return true }))
		if got != want {
			s.t.Errorf("a look as %q got %d commands, want %d", group, got, want)
		}
	}
}

func TestALookMovesNoCommand(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		s.command("a", "only looked at", "20s")
		s.wantStates("stored")
		s.look(1)
		s.wantStates("stored")
		time.Sleep(20 * time.Second)
		s.wantStates("expired")

		s.command("a", "taken in time", "20s")
		s.wantStates("stored")
		s.local.commit("tills", "commands", 1)
		s.local.messages(pull("tills", "commands", "*"))
		time.Sleep(time.Minute)
		s.look(0)
		s.local.commit("tills", "commands", 2)
		s.wantStates("expired consumed")
	})
}
