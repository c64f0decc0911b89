package errcode

import (
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// This file derives reasons from the texts of servers that state none: Apache's, and Sluice's earlier releases.
// Clients of those releases match Sluice's phrases here too, so the servers must keep sending them.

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
	case strings.HasSuffix(remark, protocol.RemarkUnknown):
		return OutcomeUnknown
	case remark == "a request with other content or parameters has already used this idempotency key or sequence number":
		return KeyConflict
	case has(remarkDenied):
		return Denied
	case has("read-only on this replica"):
		return ReadOnlyReplica
	case has("sluice edge admit "):
		return HostListed
	case has("the signature does not fit", "requests must be signed here"), unusableUser.MatchString(remark):
		return LoginRejected
	case has(" no user", " must be signed"), strings.HasPrefix(remark, "User:"):
		return UserRequired
	case has("check signature failed", "Check signature failed", "username cannot be null", "No acl config for", "No accessKey is configured"):
		return ApacheLoginRejected
	}
	return ""
}
