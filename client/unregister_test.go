package client_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/protocol"
)

// A consumer does not ask a hung broker, so it would start without a check of its rights.
func TestSlowUnregistrationDoesNotMakeABrokerHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, _ := consuming(t, 1, 1)
		cluster.Control(protocol.UnregisterClient, func(clienttest.Request) clienttest.Verdict { return clienttest.Verdict{Silent: true} })
		first, err := c.NewPullConsumer(t.Context(), groupOptions())
		mustSucceed(t, err)
		mustSucceed(t, first.Close())

		cluster.Control(protocol.Heartbeat, func(clienttest.Request) clienttest.Verdict {
			time.Sleep(time.Millisecond) // so that a ping in the background cannot end the hang first
			return clienttest.Refuse(protocol.NoPermission, "wrong password")
		})
		if _, err := c.NewPullConsumer(t.Context(), groupOptions()); !errors.Is(err, client.ErrDenied) {
			t.Errorf("the next consumer starts with error %v, want a denial", err)
		}
	})
}
