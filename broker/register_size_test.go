package broker

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// TestManyTopicsRegisterThoughTheirTableExceedsAFrame is the fault of brokers with
// 60 000 topics, whose registration was dropped for ever.
func TestManyTopicsRegisterThoughTheirTableExceedsAFrame(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testManyTopicsRegisterThoughTheirTableExceedsAFrame)
}

func testManyTopicsRegisterThoughTheirTableExceedsAFrame(t *testing.T) {
	names := connect(t, startNameServer(t))

	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{names.addr} })
	const many = 60_000
	configs := make([]protocol.TopicConfig, many)
	for i := range configs {
		configs[i] = topics.ReadWrite(fmt.Sprintf("a-topic-with-a-name-of-usual-length-and-then-some-to-be-sure-of-the-size-%06d", i), 8)
	}
	if err := e.broker.Topics().Update(configs...); err != nil {
		t.Fatal(err)
	}
	last := configs[many-1].TopicName
	eventually(t, "the last topic has a route", func() bool {
		return names.call(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: last}, nil).ResponseCode() == protocol.Success
	})
}
