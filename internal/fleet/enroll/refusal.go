package enroll

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A Reason says why the core does not accept a certificate or a token.
type Reason string

// The reasons.
const (
	RenewalDue  Reason = "renewal due" // the edge gets a new certificate and tries again
	EdgeRevoked Reason = "revoked"
	Cloned      Reason = "cloned"
	JoinDenied  Reason = "join denied"
)

// A Refusal is a decision of the core, unlike a failure to reach it. Its text passes through brokers' remarks and
// the gateway's headers.
type Refusal struct {
	Reason Reason `json:"reason"`
	Detail string `json:"detail"`
	Listed bool   `json:"-"` // the core has listed the host, so that an operator can admit it
}

// Refusef returns a Refusal for this reason.
func (r Reason) Refusef(format string, args ...any) error {
	return &Refusal{Reason: r, Detail: fmt.Sprintf(format, args...)}
}

func (r *Refusal) Error() string { return string(r.Reason) + ": " + r.Detail }

// ParseRefusal returns the Refusal that has this text, or nil if it is another error's.
func ParseRefusal(text string) *Refusal {
	reason, detail, found := strings.Cut(text, ": ")
	if !found || !slices.Contains([]Reason{RenewalDue, EdgeRevoked, Cloned, JoinDenied}, Reason(reason)) {
		return nil
	}
	return &Refusal{Reason: Reason(reason), Detail: detail}
}

// ReasonOf returns the reason of a Refusal, and "" for other errors.
func ReasonOf(err error) Reason {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Reason
	}
	return ""
}
