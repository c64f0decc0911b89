package forward

import (
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonTellsADenialFromARejectedLogin(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   bool
	}{
		{errcode.Denied, "reworded", true},
		{"", "User:a has no permission to access Topic:t", true},
		{"", "the signature does not fit", false},
		{errcode.LoginRejected, `there is no user "has no permission to access"`, false},
	} {
		err := &protocol.Error{Code: protocol.NoPermission, Reason: c.reason, Remark: c.remark}
		if got := Forbidden(err); got != c.want {
			t.Errorf("%+v: got %v, want %v", *err, got, c.want)
		}
	}
}
