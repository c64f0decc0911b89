package broker

import (
	"testing"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestOriginQueueIsAskedOnlyAboutOtherEdges(t *testing.T) {
	o := Options{OriginQueue: func(_ string, edge []byte) (int32, bool, error) { return int32(len(edge)), true, nil }}
	for _, edge := range []string{"", "site"} {
		id, ok, err := o.requestQueue()("t", message.AppendProperty(nil, cargo.PropertyEdge, edge))
		if int(id) != len(edge) || ok != (edge != "") || err != nil {
			t.Errorf("%q has the queue %d, %t, %v", edge, id, ok, err)
		}
	}
}
