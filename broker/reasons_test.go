package broker

import (
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// wantReason checks the stated reason of an error.
func wantReason(t *testing.T, err error, want protocol.Reason) {
	t.Helper()
	e := protocol.AsError(err)
	if e.Reason != want {
		t.Errorf("%q states the reason %q, want %q", e.Remark, e.Reason, want)
	}
}

func TestFailedSendsStateTheirReasons(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, responses, _ := sendDuringFlush(t, syscall.EIO)
		wantReason(t, responses[1].Err(), errcode.OutcomeUnknown)
	})
	wantReason(t, errRepeatInFlight, errcode.OutcomeUnknown)
	wantReason(t, landing.ErrConflict, errcode.KeyConflict)
	wantReason(t, sendFailure(spool.ErrFull, false), "")

	unconfirmed := sendFailure(spool.ErrUnconfirmed, true)
	wantReason(t, unconfirmed, errcode.OutcomeUnknown)
	if strings.Count(unconfirmed.Remark, protocol.RemarkUnknown) != 1 {
		t.Errorf("the remark is %q", unconfirmed.Remark)
	}
}
