package node

import (
	"sync"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/sidecar"
)

const (
	// lockoutAfter is how long an upstream must keep rejecting a master's logins before a slave may try.
	lockoutAfter = 5 * time.Second
	// loginProvenAfter is how long a master must serve without a lockout for its login to count as having worked.
	loginProvenAfter = time.Minute
)

// A loginHistory says how upstreams have treated this host's last time as master. A slave does not try its logins,
// which would cost traffic and, with MQTT, end the master's session.
type loginHistory struct {
	mu       sync.Mutex
	began    time.Time
	tried    bool            // a lockout began within loginProvenAfter
	rejected *configs.Config // with which it was locked out at the last check; nil if it was not
}

func (h *loginHistory) begin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.began, h.tried, h.rejected = time.Now(), false, nil
}

// lockout implements replica.Options.Lockout.
func (s *replicatedSidecar) lockout(role replica.Role) election.Lockout {
	h, member, c := &s.logins, s.node.identity.Member(), s.config.Load()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch master := s.node.Sidecar(); {
	case master != nil:
		return h.updateLocked(lockedOutSince(master), c)
	case member != nil && (member.Missing() || role == replica.Slave && member.Refusal() != nil):
		return election.LoginLost
	case role == replica.Slave && h.rejected == c: // a reload may have corrected the credentials
		return election.LoginTried
	}
	return 0
}

func (h *loginHistory) updateLocked(since time.Time, c *configs.Config) election.Lockout {
	if since.IsZero() {
		h.rejected = nil
		return 0
	}
	h.rejected, h.tried = c, h.tried || since.Sub(h.began) < loginProvenAfter
	if h.tried {
		return election.LoginTried
	}
	return election.LoginLost
}

// lockedOutSince returns since when one of the upstreams keeps rejecting logins, or the zero time.
func lockedOutSince(s *sidecar.Sidecar) time.Time {
	for _, u := range s.Settings().Upstreams {
		link := u.Sender.Features().Link
		if link == nil { // a directory has no login
			continue
		}
		if first, last := link.Rejections(); last.Sub(first) >= lockoutAfter {
			return first
		}
	}
	return time.Time{}
}
