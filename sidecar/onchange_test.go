package sidecar

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestEachInputForwardsOnlyChanges(t *testing.T) {
	up := newScript(nil)
	policy := streams.Policy{KeyField: "device", OnChange: streams.OnChange{Fields: []string{"celsius=0.5"}}}
	i := withMQTT(t, up, policy, func(s *setup) {
		s.DefaultQueues, s.MQTT.Routes = 1, []mqtt.Route{{Filter: "#", Topic: "plant"}}
		s.Lanes[0].Filter = "body.celsius > -19"
	})
	device := connect311(t, fmt.Sprint("tcp://", i.sidecar.MQTTAddr()), nil)
	producer := newProducer(t, i.sidecar.RocketMQAddr().String())
	inputs := map[string]func(body string){
		"http": func(body string) { i.mustLines("plant", "own", body) },
		"mqtt": func(body string) { completes(t, device.Publish("own", 1, false, body)) },
		"rocketmq": func(body string) {
			sure(producer.Send(t.Context(), client.NewMessage("plant", []byte(body), client.WithOrderingKey("own"))))
		},
	}
	var want []string
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		body := func(celsius float64) string { return fmt.Sprintf(`{"device":%q,"celsius":%v}`, name, celsius) }
		for _, celsius := range []float64{-18.5, -18.4, -19.5, -18, -18.1} {
			inputs[name](body(celsius))
		}
		key := name
		if name == "rocketmq" {
			key = "own"
		}
		want = append(want, key+body(-18.5), key+body(-18))
	}
	i.drained("up", "plant")
	var got []string
	for _, m := range distinct(up.of("plant/0")) {
		got = append(got, m.props[message.PropertyShardingKey]+m.body)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the upstream has %q, want %q", got, want)
	}
	if n := i.metric(`sluice_stream_unchanged_messages_total{stream="plant"}`); n != 6 || i.spool.Queue("plant", 0).Max() != 15 {
		t.Errorf("%v of %d messages are unchanged", n, i.spool.Queue("plant", 0).Max())
	}
}
