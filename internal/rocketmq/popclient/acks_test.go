package popclient

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
)

// The broker has the offsets 0 to 3 of one pop, and 2 has expired. An earlier release gives no results for popext.MoreOffsets.
func TestOffsetsWithoutAResultAreAcknowledgedSingly(t *testing.T) {
	for results, wantRequests := range map[string]int32{"aea": 1, "a": 3, "": 4} {
		var requests atomic.Int32
		broker := Requester(func(_ context.Context, _, _ string, _ protocol.RequestCode, h protocol.Header, _ ...protocol.Field) (*protocol.Command, error) {
			requests.Add(1)
			resp := protocol.NewResponse(protocol.Success, popext.Strict, nil, []byte(results))
			if h.(*protocol.AckMessageRequest).Offset == 2 {
				resp = errcode.Response(pop.ErrExpired, nil)
			}
			return resp, resp.Err()
		})
		var acks []*Ack
		for offset := range 4 {
			d, _ := ParseHandle("t", "g", fmt.Sprintf("0 1000 30000 0 0 broker-a 0 %d 0 0", offset))
			acks = append(acks, &Ack{Delivery: d})
		}
		broker.AcknowledgeAll(t.Context(), acks)
		failed := slices.DeleteFunc(slices.Clone(acks), func(a *Ack) bool { return a.Err == nil })
		if !slices.Equal(failed, acks[2:3]) || !errcode.Is(acks[2].Err, protocol.NoMessage) || requests.Load() != wantRequests {
			t.Errorf("with the results %q: %d requests, and %v failed", results, requests.Load(), failed)
		}
	}
}
