package errcode

import (
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// This file derives reasons from the texts of Apache's servers, which state none.

// ApacheLoginRejected is LoginRejected in words that only Apache's servers use. No server states it.
const ApacheLoginRejected protocol.Reason = "apache-login-rejected"

const remarkDenied = "has no permission to access"

var unusableUser = regexp.MustCompile(`User:\S+ is (disabled|not found)`)

// reasonInRemark returns the reason that a text names, or "".
func reasonInRemark(remark string) protocol.Reason {
	has := func(phrases ...string) bool {
		return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(remark, phrase) })
	}
	switch {
	case strings.HasSuffix(remark, protocol.RemarkUnknown): // a sidecar of 0.0.2211 passes on the failure of a reply without its reason
		return OutcomeUnknown
	case has(remarkDenied):
		return Denied
	case unusableUser.MatchString(remark):
		return LoginRejected
	case has("check signature failed", "Check signature failed", "username cannot be null", "No acl config for", "No accessKey is configured"):
		return ApacheLoginRejected
	}
	return ""
}
