package access

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func auditEntries(t *testing.T, c *Control) []fleet.AuditEntry {
	t.Helper()
	resp, err := c.listAudit(t.Context(), nil, nil)
	fixture.Must(t, err)
	var log struct{ Entries []fleet.AuditEntry }
	fixture.Must(t, json.Unmarshal(resp.Body, &log))
	return log.Entries
}

func auditedObjects(t *testing.T, c *Control) (objects string) {
	t.Helper()
	for _, e := range auditEntries(t, c) {
		objects += e.Object
	}
	return objects
}

func openControl(t *testing.T, dir string, o Options) *Control {
	t.Helper()
	c, err := Open(dir, o)
	fixture.Must(t, err)
	return c
}

func openOnFaultFS(t *testing.T, dir string) (*Control, *faultfs.FS) {
	fsys, err := faultfs.New(dir)
	fixture.Must(t, err)
	return openControl(t, dir, Options{FS: fsys}), fsys
}

func TestAuditNamesTheUserAndNoPassword(t *testing.T) {
	for authentication, by := range map[bool]string{true: "root", false: "root (unverified)"} {
		o := open(t, t.TempDir(), Settings{Authentication: authentication, Supers: []Login{root}})
		admin, shop := o.as(root.Name, root.Password), &protocol.UserRequest{Username: "shop"}
		admin.must(protocol.AuthCreateUser, shop, &protocol.UserInfo{Password: "first-secret"}, nil)
		admin.ask(protocol.AuthCreateUser, shop, &protocol.UserInfo{Password: "rejected-secret"})
		admin.must(protocol.AuthUpdateUser, shop, &protocol.UserInfo{Password: "next-secret", UserType: "Super"}, nil)
		admin.must(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:shop"}, &protocol.ACLInfo{Policies: []protocol.PolicyInfo{{
			Entries: []protocol.PolicyEntryInfo{{Resource: "Topic:sales", Actions: []string{"Pub"}, Decision: "Allow", SourceIPs: []string{"10.0.0.0/8"}}},
		}}}, nil)
		admin.must(protocol.AuthDeleteACL, &protocol.DeleteACLRequest{Subject: "User:shop"}, nil, nil)
		admin.must(protocol.AuthDeleteUser, shop, nil, nil)
		admin.must(protocol.AuthDeleteUser, shop, nil, nil) // changes nothing
		var got []string
		for _, e := range auditEntries(t, o.Control) {
			got = append(got, fmt.Sprintf("%s@%s %s %s: %s", e.User, e.From, e.Action, e.Object, e.Detail))
		}
		want := []string{
			"(configuration)@ user taken from the configuration root: +super",
			by + "@127.0.0.1 user created shop: ",
			by + "@127.0.0.1 user changed shop: new password; +super",
			by + "@127.0.0.1 rules changed shop: +Allow Pub on Topic:sales from 10.0.0.0/8",
			by + "@127.0.0.1 rules deleted shop: -Allow Pub on Topic:sales from 10.0.0.0/8",
			by + "@127.0.0.1 user deleted shop: -super",
		}
		if !slices.Equal(got, want) {
			t.Errorf("the entries are\n%s", strings.Join(got, "\n"))
		}
	}
}

func TestNoLogLevelHidesAnEntry(t *testing.T) {
	var log strings.Builder
	c := openControl(t, t.TempDir(), Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))})
	c.Record(fleet.AuditEntry{User: "alice", Action: "edge revoked", Object: "a"})
	if !strings.Contains(log.String(), `msg="edge revoked" user=alice`) {
		t.Errorf("the log has %q", &log)
	}
}

func TestAuditLogDropsItsOldestEntries(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const count = 5000
		dir := t.TempDir()
		c := openControl(t, dir, Options{})
		log := c.audit.Load()
		for i := range count - 2 {
			log.appendLocked(fmt.Appendf(nil, `{"object":"%d","detail":"%01000d"}`, i, 0))
		}
		for i := count - 2; i < count; i++ { // a snapshot, and a line of the journal
			c.Record(fleet.AuditEntry{Object: strconv.Itoa(i), Detail: strings.Repeat("x", maxAuditBytes)})
		}
		c = openControl(t, dir, Options{})
		if !c.audit.Load().text().Truncated {
			t.Error("the log does not say that it has dropped entries")
		}
		entries := auditEntries(t, c)
		first, last := strconv.Itoa(count-len(entries)), strconv.Itoa(count-1)
		if len(entries) < 4000 || len(entries) > maxAuditBytes/1000 || entries[0].Object != first || entries[len(entries)-1].Object != last {
			t.Errorf("%d entries are left, from %s on", len(entries), entries[0].Object)
		}
	})
}

func TestPowerCutKeepsConfirmedEntries(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		for _, small := range []int{0, 1 << 20} { // with and without a journal
			c, fsys := openOnFaultFS(t, t.TempDir())
			c.audit.Load().file.Small = small
			var want string
			for _, object := range []string{"a", "b", "c", "d"} {
				c.Record(fleet.AuditEntry{Object: object})
				want += object
				survivor := filepath.Join(t.TempDir(), "survivor")
				fixture.Must(t, fsys.Crash(rand.New(rand.NewPCG(1, uint64(len(want)))), survivor))
				if got := auditedObjects(t, openControl(t, survivor, Options{})); got != want {
					t.Errorf("found %q, want %q", got, want)
				}
			}
		}
	})
}

func TestEntriesOutlastAFullOrStalledDisk(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, resume := t.TempDir(), make(chan struct{})
		c, fsys := openOnFaultFS(t, dir)
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			<-resume
			if op.Kind == faultfs.Write {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		c.Record(fleet.AuditEntry{Object: "a"})
		close(resume)
		c.Record(fleet.AuditEntry{Object: "b"})
		if got := auditedObjects(t, c); got != "ab" {
			t.Errorf("%q is listed", got)
		}
		fsys.SetHook(nil)
		fixture.Must(t, c.Settle())
		if got := auditedObjects(t, openControl(t, dir, Options{})); got != "ab" {
			t.Errorf("%q is saved", got)
		}
	})
}

func TestNextMasterContinuesTheAuditLog(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c, err := NewReplicated(t.TempDir(), "", Options{})
		fixture.Must(t, err, c.Lead(segment.OS()))
		c.Record(fleet.AuditEntry{Object: "a"})
		fixture.Must(t, c.Follow())
		if _, err := c.listAudit(t.Context(), nil, nil); err == nil {
			t.Error("a slave lists entries that may be outdated")
		}
		fixture.Must(t, c.Lead(segment.OS()))
		c.Record(fleet.AuditEntry{Object: "b"})
		if got := auditedObjects(t, c); got != "ab" {
			t.Errorf("%q is listed", got)
		}
	})
}
