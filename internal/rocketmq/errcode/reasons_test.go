package errcode_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// remarks are texts that arrive without a reason, mostly from Apache's servers.
var remarks = map[string]protocol.Reason{
	"User:a has no permission to access Topic:t from 10.0.0.1, please check.":             errcode.Denied,
	"edge a has no permission to access Topic:t: run 'sluice edge update a'":              errcode.Denied,
	"service not available now. input/output error; the outcome is unknown":               errcode.OutcomeUnknown,
	"org.apache.rocketmq.acl.common.AclException: Check signature failed for accessKey=a": errcode.ApacheLoginRejected,
	"org.apache.rocketmq.acl.common.AclException: No acl config for a":                    errcode.ApacheLoginRejected,
	"org.apache.rocketmq.acl.common.AclException: No accessKey is configured":             errcode.ApacheLoginRejected,

	"User:a is disabled.":                    errcode.LoginRejected,
	"User:a is not found.":                   errcode.LoginRejected,
	"check signature failed.":                errcode.ApacheLoginRejected,
	"username cannot be null.":               errcode.ApacheLoginRejected,
	"topic[t] is not writable (perm 4)":      "",
	`"the outcome is unknown" is not a time`: "",
}

func TestTextsOfOtherServersHaveReasons(t *testing.T) {
	for remark, want := range remarks {
		response := protocol.NewResponse(protocol.NoPermission, remark, nil, nil).Err()
		for _, err := range []error{response, fmt.Errorf("send: %w; trying again", response), errors.New(remark)} {
			if got := errcode.ReasonOf(err); got != want {
				t.Errorf("%q has the reason %q, want %q", err, got, want)
			}
		}
	}
	if got := errcode.ReasonOf(nil); got != "" {
		t.Errorf("no error has the reason %q", got)
	}
}

func TestStatedReasonOverrulesTheText(t *testing.T) {
	for remark := range remarks {
		for _, want := range []protocol.Reason{errcode.Denied, errcode.LoginRejected, "of-a-later-release"} {
			err := fmt.Errorf("send: %w", errcode.Errorf(protocol.NoPermission, want, "%s", remark))
			if got := errcode.ReasonOf(err); got != want {
				t.Errorf("%q has the reason %q, want %q", err, got, want)
			}
		}
	}
}

func TestReasonCrossesTheWire(t *testing.T) {
	for _, sent := range []*protocol.Error{errcode.Deny("User:a", "Topic:t"), protocol.Errorf(protocol.TopicNotExist, "no topic")} {
		for _, coding := range []protocol.Coding{protocol.JSON, protocol.Binary} {
			response := errcode.Response(fmt.Errorf("wrapped: %w", sent), nil)
			response.Coding = coding
			writer := errcode.BeginResponse(nil, coding, 1, sent)
			for _, frame := range [][]byte{response.AppendTo(nil), writer.End(writer.BeginBody())} {
				var received protocol.Command
				fixture.Must(t, received.Decode(frame[4:]))
				_, stated := received.Fields.Get("sluiceReason")
				if got := protocol.AsError(received.Err()); *got != *sent || stated != (sent.Reason != "") {
					t.Errorf("%+v arrives as %+v, with the fields %q", *sent, *got, received.Fields)
				}
			}
		}
	}
}

// Other releases match these values and phrases.
func TestWireFormsStay(t *testing.T) {
	reasons := fmt.Sprint([]protocol.Reason{
		errcode.Denied, errcode.LoginRejected, errcode.UserRequired, errcode.OutcomeUnknown, errcode.KeyConflict, errcode.ReadOnlyReplica, errcode.HostListed,
	})
	for got, want := range map[string]string{
		reasons:              "[denied login-rejected user-required outcome-unknown key-conflict read-only-replica host-listed]",
		errcode.ReasonHeader: "Sluice-Reason",

		errcode.Deny("User:100%", "Topic:%s", "t").Remark:    "User:100% has no permission to access Topic:t",
		errcode.Unknown(protocol.SystemError, "late").Remark: "late; the outcome is unknown",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
