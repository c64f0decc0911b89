package access

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// wantReason checks the stated reason of an error.
func wantReason(t *testing.T, err error, want protocol.Reason) {
	t.Helper()
	e := protocol.AsError(err)
	if e == nil {
		t.Fatalf("no error, want the reason %q", want)
	}
	if e.Reason != want {
		t.Errorf("%q states the reason %q, want %q", e.Remark, e.Reason, want)
	}
}

func TestRejectionsStateTheirReasons(t *testing.T) {
	o := open(t, t.TempDir(), guarded)
	admin, app := o.as(root.Name, root.Password), o.as("app", "app-secret")
	sendAs := func(c *caller) error { return c.ask(protocol.SendMessage, send("orders"), nil).Err() }
	wantReason(t, sendAs(o.as("", "")), errcode.LoginRejected)
	wantReason(t, sendAs(o.as(strings.Repeat("x", maxName+1), "secret")), errcode.UserRequired)
	wantReason(t, sendAs(app), errcode.LoginRejected)

	admin.createUser("app", "app-secret", "Normal")
	wantReason(t, sendAs(app), errcode.Denied)
	route := &protocol.GetRouteInfoRequest{Topic: "orders"} // one of several rights would do
	wantReason(t, app.ask(protocol.GetRouteInfoByTopic, route, nil).Err(), errcode.Denied)

	admin.must(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "app"}, protocol.UserInfo{UserStatus: "disable"}, nil)
	wantReason(t, sendAs(app), errcode.LoginRejected)
}

func TestReplicaStatesThatItIsReadOnly(t *testing.T) {
	control, err := NewReplicated(t.TempDir(), "", Options{Settings: guarded})
	fixture.Must(t, err)
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Guard: control.Guard(nil)}, control.Routes())
	fixture.Must(t, err)
	run(t, server.Run)
	admin := (&office{Control: control, t: t, addr: server.Addr().String()}).as(root.Name, root.Password)
	response := admin.ask(protocol.AuthCreateUser, &protocol.UserRequest{Username: "app"}, protocol.UserInfo{Password: "secret"})
	wantReason(t, response.Err(), errcode.ReadOnlyReplica)
}

func TestNameThatQuotesADenialIsARejectedLogin(t *testing.T) {
	const name = "has no permission to access"
	err := open(t, t.TempDir(), guarded).as(name, "guess").ask(protocol.SendMessage, send("orders"), nil).Err()
	if got := errcode.ReasonOf(err); got != errcode.LoginRejected || !strings.Contains(err.Error(), name) {
		t.Errorf("%v has the reason %q", err, got)
	}
}
