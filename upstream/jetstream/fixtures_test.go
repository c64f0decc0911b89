package jetstream

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

var (
	running, sendAll = forwardtest.Run, forwardtest.SendAll
	spooled, orders  = forwardtest.Spooled, forwardtest.Orders
	bodies           = forwardtest.Bodies
)
