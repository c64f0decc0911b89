package corehttp

import (
	"errors"
	"testing"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonDecidesOnARetry(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   bool
	}{
		{errcode.OutcomeUnknown, "reworded", false},
		{"", "the flush has failed; the outcome is unknown", false},
		{"", "the disk is full", true},
		{"of-a-later-release", "cannot store to the outcome is unknown", true},
	} {
		err := &protocol.Error{Code: protocol.ServiceNotAvailable, Reason: c.reason, Remark: c.remark}
		if mayHaveMoved(err) != c.want {
			t.Errorf("%+v is retried: %t", *err, !c.want)
		}
	}
}

func TestReasonDecidesOnAConflict(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   bool
	}{
		{errcode.KeyConflict, "reworded", true},
		{"", "the body is too large", false},
	} {
		err := &protocol.Error{Code: protocol.MessageIllegal, Reason: c.reason, Remark: c.remark}
		if errors.Is(sendError(err), landing.ErrConflict) != c.want {
			t.Errorf("%+v is a conflict: %t", *err, !c.want)
		}
	}
}
