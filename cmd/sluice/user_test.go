package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestUsersAndRules(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	fixture.WriteFile(t, filepath.Join(dir, "admin"), "admin-secret\n")
	fixture.WriteFile(t, filepath.Join(dir, "shop"), "shop-secret\n")
	access := []string{"access.authentication=true", "access.authorization=true", "access.admin={user: admin, password: admin-secret}"}
	namesrv := nodetest.Start(t, nil, t.TempDir(), append(access, "roles=namesrv", "namesrv.listen=127.0.0.1:0")...).Addr(node.Namesrv)
	nodetest.Start(t, nil, t.TempDir(), append(access, "roles=broker", "broker.name=broker-a", "broker.listen=127.0.0.1:0", "broker.namesrv=["+namesrv+"]")...)
	signed := func(user string) string {
		return " --access-key " + user + " --secret-key-file " + filepath.Join(dir, user)
	}
	c := &groupCluster{t: t, namesrv: namesrv}
	c.await("cluster list"+signed("admin"), "broker-a")
	c.expect("topic create orders"+signed("admin"), exitOK)
	c.await("route orders"+signed("admin"), "broker-a")

	for _, step := range []struct {
		user, line, stdin string
		code              int
		want              string
	}{
		{"admin", "user create shop", "", exitUsage, "the password is empty"},
		{"admin", "user create shop", "one-secret\ntwo-secret\n", exitUsage, "one line"},
		{"admin", "user create shop", "old-secret\r\n", exitOK, "broker-a: created"},
		{"admin", "user create shop", "x", exitFailure, "already exists"},
		{"admin", "user create shop --with-namesrv --password-file " + filepath.Join(dir, "shop"), "", exitOK, "not changed " + namesrv + ": created"},
		{"admin", "user update shop", "", exitUsage, "password-file"},
		{"admin", "user update shop --password-file - --json", "shop-secret", exitOK, `"changed": true`},
		{"admin", "user list --with-namesrv", "", exitOK, "shop no yes broker-a," + namesrv},
		{"admin", "user list --json --server " + namesrv, "", exitOK, `"name": "shop"`},
		{"shop", "send orders hello", "", exitFailure, ""},

		{"admin", "acl grant shop topic:orders* Group:billing --actions pub --with-namesrv", "", exitOK, "rules saved"},
		{"shop", "send orders hello", "", exitOK, ""},
		{"admin", "acl grant shop Topic:orders* --actions sub", "", exitOK, "rules saved"},
		{"admin", "acl grant shop Topic:orders* --actions sub", "", exitOK, "already has"},
		{"admin", "acl list shop --with-namesrv", "", exitOK, "Topic:orders* Allow Pub,Sub - Custom broker-a shop Topic:orders* Allow Pub - Custom " + namesrv},
		{"admin", "acl grant shop Group:billing --actions sub --from 10.1.2.3/8", "", exitFailure, "--replace"},
		{"admin", "acl grant shop Group:billing --actions all --deny --from 10.1.2.3/8 --replace", "", exitOK, ""},
		{"admin", "acl list", "", exitOK, "shop Group:billing Deny All 10.0.0.0/8"},
		{"admin", "acl grant shop orders --actions pub", "", exitUsage, "want Topic:NAME"},
		{"admin", "acl grant shop Topic:a --actions send", "", exitUsage, "want one of"},
		{"admin", "acl grant shop Topic:a", "", exitUsage, "at least one action"},
		{"admin", "acl revoke shop", "", exitUsage, "--all"},
		{"admin", "acl revoke shop Topic:orders", "", exitFailure, "no rule for Topic:orders"},

		{"admin", "acl grant shop Topic:orders-eu --actions sub", "", exitOK, "warning: broker-a: Topic:orders* still allows pub"},
		{"admin", "acl grant shop Topic:orders-eu --actions sub --json", "", exitOK, `"warnings": [ "Topic:orders* still allows pub`},

		{"admin", "user update shop --keep-old-password --super", "", exitUsage, "needs --password-file"},
		{"admin", "user update shop --password-file - --keep-old-password", "new-secret", exitOK, "updated"},
		{"admin", "user list", "", exitOK, "shop no yes broker-a yes"},
		{"shop", "send orders hello", "", exitOK, ""},
		{"admin", "user update shop --password-file -", "new-secret", exitOK, "updated"},
		{"shop", "send orders hello", "", exitFailure, "signature does not fit"},
		{"admin", "user update shop --password-file -", "shop-secret", exitOK, "updated"},

		{"admin", "user update shop --enabled=false", "", exitOK, "updated"},
		{"shop", "send orders hello", "", exitFailure, ""},
		{"admin", "user update shop --enabled", "", exitOK, "updated"},
		{"shop", "send orders hello", "", exitOK, ""},
		{"admin", "acl revoke shop Topic:orders*", "", exitOK, "rules deleted"},
		{"shop", "send orders hello", "", exitFailure, ""},
		{"admin", "acl revoke shop --all --with-namesrv", "", exitOK, "rules deleted"},
		{"admin", "acl list --with-namesrv --json", "", exitOK, "[]"},

		{"admin", "user update sho --super", "", exitFailure, `user "sho" does not exist`},
		{"admin", "user delete sho", "", exitFailure, `user "sho" does not exist`},
		{"admin", "acl list sho", "", exitFailure, `user "sho" does not exist`},
		{"admin", "acl grant sho * --actions all", "", exitFailure, `user "sho" does not exist`},
		{"admin", "user delete admin", "", exitFailure, "last super user"},
		{"admin", "user delete shop --with-namesrv", "", exitOK, "broker-a: deleted " + namesrv + ": deleted"},
	} {
		var out bytes.Buffer
		args := strings.Fields(step.line + signed(step.user) + " --timeout 1m -n " + namesrv)
		code := execute(t.Context(), args, streams{strings.NewReader(step.stdin), &out, &out, nil})
		if code != step.code || !strings.Contains(words(out.String()), step.want) || strings.Contains(out.String(), "-secret") {
			t.Fatalf("sluice %s: exit %d, want %d, %q and no password in\n%s", step.line, code, step.code, step.want, &out)
		}
	}
}
