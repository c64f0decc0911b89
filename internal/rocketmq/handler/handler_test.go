package handler

import (
	"context"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

func TestOnlyValidHeadersAreServed(t *testing.T) {
	var served []*protocol.TopicRequest
	serve := WithHeader(func(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
		served = append(served, h)
		return Result(nil)
	})
	for _, topic := range []string{"a", "b"} {
		resp, err := serve(t.Context(), nil, protocol.NewRequest(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: topic}, nil))
		if err != nil || resp.Err() != nil {
			t.Fatalf("topic %s: got %v, %v; want success", topic, resp, err)
		}
	}
	_, err := serve(t.Context(), nil, protocol.NewRequest(protocol.GetTopicConfig, nil, nil))
	if err == nil || protocol.AsError(err).Code != protocol.InvalidParameter {
		t.Errorf("without a topic: got %v, want InvalidParameter", err)
	}
	if len(served) != 2 || served[0].Topic != "a" || served[1].Topic != "b" {
		t.Errorf("served %v, want one header for a and one for b", served)
	}
}
