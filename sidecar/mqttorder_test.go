package sidecar

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestSparkplugMessagesOfOneEdgeNodeAreForwardedInOrder(t *testing.T) {
	const queues, nodes = 8, 4
	topics := []string{"NBIRTH/%s", "DBIRTH/%s/pump", "NDATA/%s", "DDATA/%s/pump", "DDATA/%s/valve", "DDEATH/%s/pump", "NDEATH/%s"}
	up := unreachable()
	i := withMQTT(t, up, streams.Policy{OrderingKey: "MQTT_SPARKPLUG_NODE"}, func(s *setup) {
		s.DefaultQueues, s.MQTT.Routes = queues, []mqtt.Route{{Filter: "spBv1.0/#", Topic: "plant"}}
	})
	want := map[string][]string{}
	for _, topic := range topics {
		c := connect311(t, fmt.Sprint("tcp://", i.sidecar.MQTTAddr()), nil) // with another client id each time
		for n := range nodes {
			node := fmt.Sprint("edge", n)
			name := "spBv1.0/hall/" + fmt.Sprintf(topic, node)
			completes(t, c.Publish(name, 1, false, name))
			want["hall/"+node] = append(want["hall/"+node], name)
		}
	}
	up.rejudge(nil)
	up.until(t, "all messages", func() bool {
		total := 0
		for _, stored := range up.stored {
			total += len(distinct(stored))
		}
		return total == nodes*len(topics)
	})
	for queue := range queues {
		got := map[string][]string{}
		for _, m := range distinct(up.of(fmt.Sprint("plant/", queue))) {
			node := m.props["MQTT_SPARKPLUG_NODE"]
			got[node] = append(got[node], m.body)
		}
		for node, bodies := range got {
			if !slices.Equal(bodies, want[node]) {
				t.Errorf("queue %d has %q of node %q, want %q", queue, bodies, node, want[node])
			}
		}
	}
}
