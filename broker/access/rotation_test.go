package access

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/protocol/signature"
)

func (c *caller) setPassword(name, password string, keepOld bool) *protocol.Command {
	return c.ask(protocol.AuthUpdateUser, &protocol.UserRequest{Username: name}, protocol.UserInfo{Password: password, OldPassword: keepOld})
}

// admits reports whether a request from another host passes with the signature of signer.
func admits(c *Control, signer *signature.Signer, code protocol.RequestCode) bool {
	req := protocol.NewRequest(code, nil, nil)
	signer.Sign(req)
	return (&guard{control: c, from: netip.MustParseAddr("10.0.0.1")}).Admit(req) == nil
}

func signerWith(name, password string) *signature.Signer {
	return signature.NewSigner(signature.Credentials{AccessKey: name, SecretKey: password})
}

func TestTwoPasswordsDuringARotation(t *testing.T) {
	dir := t.TempDir()
	o := open(t, dir, guarded)
	o.as(root.Name, root.Password).createUser("app", "a", "")
	for _, step := range []struct {
		password  string
		keepOld   bool
		valid     string
		rejection string
	}{
		{"b", true, "ab", ""}, {"b", true, "ab", ""}, {"c", true, "ab", "already has two"}, {"a", true, "ab", ""}, {"b", false, "b", ""}, {"c", false, "c", ""},
	} {
		resp := o.as(root.Name, root.Password).setPassword("app", step.password, step.keepOld)
		if (resp.Err() != nil) != (step.rejection != "") || !strings.Contains(resp.Remark, step.rejection) {
			t.Fatalf("%+v: %v", step, resp.Err())
		}
		o = open(t, dir, guarded)
		for _, password := range []string{"a", "b", "c", ""} {
			want := password != "" && strings.Contains(step.valid, password)
			signed := admits(o.Control, signerWith("app", password), protocol.CheckClientConfig)
			if given := o.SignIn(Login{"app", password}, netip.Addr{}) == nil; signed != want || given != want {
				t.Errorf("after %+v, password %q: signature %t, sign-in %t, want %t", step, password, signed, given, want)
			}
		}
	}
}

// Each step is a host, and how it gets the new password: f by file, r by file and a restart, c by command.
func TestServersReachEachOtherWhileTheAdminPasswordChanges(t *testing.T) {
	fixture.Slow(t)
	changed := Settings{Authentication: true, Authorization: true, Supers: []Login{{root.Name, "new"}}}
	for _, steps := range []string{"0f 1f", "0r 1r", "0c 0f 1f", "0c 1f 0r", "0c 1c 0r 1f", "0f 1c 1f", "0f 0r 1c 1r"} {
		t.Run(steps, func(t *testing.T) {
			dirs := [2]string{t.TempDir(), t.TempDir()}
			hosts := [2]*office{open(t, dirs[0], guarded), open(t, dirs[1], guarded)}
			for step := range strings.FieldsSeq(steps) {
				i := step[0] - '0'
				switch step[1] {
				case 'f':
					if err := hosts[i].Configure(changed); err != nil {
						t.Fatal(err)
					}
				case 'r':
					hosts[i] = open(t, dirs[i], changed)
				case 'c':
					if resp := hosts[i].as(root.Name, root.Password).setPassword(root.Name, "new", false); !strings.Contains(resp.Remark, "access.admin") {
						t.Errorf("%s: no warning in %q", step, resp.Remark)
					}
				}
				for _, from := range hosts {
					for _, to := range hosts {
						if !admits(to.Control, from.Signer(), protocol.RegisterBroker) || !admits(to.Control, from.Signer(), protocol.GetBrokerClusterInfo) {
							t.Errorf("after %s a server is rejected", step)
						}
					}
				}
				if admits(hosts[i].Control, signerWith(root.Name, root.Password), protocol.AuthListUser) || hosts[i].SignIn(root, netip.Addr{}) == nil {
					t.Errorf("after %s the old password still serves an operator", step)
				}
			}
		})
	}
}

func TestServersLoseTheOldPassword(t *testing.T) {
	for name, end := range map[string]func(*office){
		"after a day": func(o *office) { o.o.Now = func() time.Time { return time.Now().Add(serverGrace) } },
		"by command":  func(o *office) { o.as(root.Name, "new").setPassword(root.Name, "new", false) },
	} {
		o := open(t, t.TempDir(), guarded)
		if err := o.Configure(Settings{Authentication: true, Supers: []Login{{root.Name, "new"}}}); err != nil {
			t.Fatal(err)
		}
		if end(o); admits(o.Control, signerWith(root.Name, root.Password), protocol.RegisterBroker) {
			t.Errorf("%s: the old password is still valid", name)
		}
	}
}

func TestAbsentUserMustExistAndBeEnabled(t *testing.T) {
	o := open(t, t.TempDir(), Settings{Authentication: true, Supers: []Login{root}})
	admin := o.as(root.Name, root.Password)
	admin.createUser("app", "a", "Super")
	admin.must(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "app"}, protocol.UserInfo{UserStatus: "disable"}, nil)
	for name, want := range map[string]bool{root.Name: true, "app": false, "gone": false} {
		if got := o.May(name, netip.Addr{}, rights.Topic, "orders", reading) == nil; got != want {
			t.Errorf("%s may read: %t", name, got)
		}
	}
}
