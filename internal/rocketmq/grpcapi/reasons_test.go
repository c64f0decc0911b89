package grpcapi

import (
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonDecidesOnTheCodeOfADenial(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   rmqv2.Code
	}{
		{errcode.Denied, "reworded", rmqv2.Code_UNAUTHORIZED},
		{errcode.LoginRejected, "reworded", rmqv2.Code_UNAUTHORIZED},
		{errcode.UserRequired, "reworded", rmqv2.Code_UNAUTHORIZED},
		{"", "User:a has no permission to access Topic:t", rmqv2.Code_UNAUTHORIZED},
		{"", "User:a is disabled.", rmqv2.Code_UNAUTHORIZED},
		{"", "check signature failed.", rmqv2.Code_FORBIDDEN},
		{"", "topic[t] is not writable (perm 4)", rmqv2.Code_FORBIDDEN},
		{errcode.ReadOnlyReplica, "User:a cannot be changed", rmqv2.Code_FORBIDDEN},
	} {
		err := &protocol.Error{Code: protocol.NoPermission, Reason: c.reason, Remark: c.remark}
		if got := statusOf(err).Code; got != c.want {
			t.Errorf("%+v: got %v, want %v", *err, got, c.want)
		}
	}
}
