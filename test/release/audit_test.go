//go:build release

package release

import (
	"slices"
	"testing"
)

// TestAuditLogUpgrade adds an entry to the audit log of a released core.
func TestAuditLogUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		c := startGatewayCore(t, released)
		released.run(t, "user", "create", "billing", "--consume", "readings", "--password-file", tempFile(t, "password", "secret"), "-c", c.config)
		c.enroll(released, "stolen")
		released.run(t, "edge", "revoke", "stolen", "--yes", "-c", c.config)
		before := c.auditLog(released)
		for _, action := range []string{"user created", "rules changed", "token created", "edge joined", "edge revoked"} {
			if !slices.ContainsFunc(before, func(e auditEntry) bool { return e.Action == action }) {
				t.Fatalf("the released audit log lacks %q: %+v", action, before)
			}
		}
		c.awaitSaved("broker/config/edges.json.audit.json", "edge revoked")
		how.stop(c.Child)

		c.start(current)
		c.awaitRoutes("readings")
		current.run(t, "edge", "token", "-c", c.config)
		got := c.auditLog(current)
		if len(got) != len(before)+1 || !slices.Equal(got[:len(before)], before) || got[len(before)].Action != "token created" {
			t.Errorf("the audit log is %+v, want %+v and the new token", got, before)
		}
	})
}

type auditEntry struct{ Time, Server, User, From, Action, Object, Detail string }

func (c gatewayCore) auditLog(v *version) []auditEntry {
	c.t.Helper()
	return decode[[]auditEntry](c.t, v.run(c.t, "audit", "--json", "-c", c.config))
}
