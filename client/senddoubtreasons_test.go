package client

import (
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonShowsThatASendMayBeStored(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   bool
	}{
		{errcode.OutcomeUnknown, "reworded", true},
		{"", "the flush has failed; the outcome is unknown", true},
		{"", "the disk is full", false},
		{errcode.Denied, "User:a lacks Topic:the outcome is unknown", false},
	} {
		err := &protocol.Error{Code: protocol.ServiceNotAvailable, Reason: c.reason, Remark: c.remark}
		if got := reportsUnknown(rejection{err}); got != c.want {
			t.Errorf("%+v: got %v, want %v", *err, got, c.want)
		}
	}
}
