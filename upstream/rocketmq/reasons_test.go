package rocketmq

import (
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonShowsARejectedLogin(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   bool
	}{
		{errcode.LoginRejected, "reworded", true},
		{errcode.UserRequired, "reworded", false},
		{errcode.Denied, "User:a lacks Topic:the signature does not fit", false},
	} {
		err := &protocol.Error{Code: protocol.NoPermission, Reason: c.reason, Remark: c.remark}
		if got := rejectsLogin(errcode.Response(err, nil)); got != c.want {
			t.Errorf("%+v: got %v, want %v", *err, got, c.want)
		}
	}
}
