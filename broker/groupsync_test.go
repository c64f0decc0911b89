package broker

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func (e *engine) configureGroup(ordered bool, retries int32) {
	time.Sleep(time.Second)
	config := protocol.NewSubscriptionGroupConfig("g")
	config.ConsumeMessageOrderly, config.RetryMaxTimes = ordered, retries
	e.want(e.sendJSON(protocol.UpdateAndCreateSubscriptionGroup, config), protocol.Success)
}

func (e *engine) wantGroupSettings(ordered bool, retries int32) {
	e.t.Helper()
	var got protocol.SubscriptionGroupConfig
	noError(e.t, protocol.Unmarshal(e.must(protocol.GetSubscriptionGroupConfig, &protocol.GetSubscriptionGroupConfigRequest{Group: "g"}, nil).Body, &got))
	if got.ConsumeMessageOrderly != ordered || got.RetryMaxTimes != retries {
		e.t.Errorf("ordered is %v with %d retries, want %v with %d", got.ConsumeMessageOrderly, got.RetryMaxTimes, ordered, retries)
	}
}

func TestLatestGroupSettingsReachABrokerThatWasAway(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		c := &staticCluster{names: startNameServer(t)}
		a := start(t, t.TempDir(), c.member("a"))
		a.configureGroup(true, 3)
		b := start(t, t.TempDir(), c.member("b"))
		b.wantGroupSettings(true, 3)

		b.stop()
		a.configureGroup(false, 16)
		a.stop()
		b = start(t, b.dir, c.member("b"))
		b.wantGroupSettings(true, 3)
		a = start(t, a.dir, c.member("a")).reopen(t, crash, c.member("a"))
		time.Sleep(31 * time.Second)
		a.wantGroupSettings(false, 16)
		b.wantGroupSettings(false, 16)
	})
}
