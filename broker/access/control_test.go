package access

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var root = Login{"root", "root-secret"}

// office is a Control with a server that answers for it.
type office struct {
	*Control
	t    testing.TB
	addr string
	log  *bytes.Buffer
}

func open(t testing.TB, dir string, s Settings) *office {
	t.Helper()
	o := &office{t: t, log: new(bytes.Buffer)}
	var err error
	o.Control, err = Open(dir, Options{Settings: s, Logger: slog.New(slog.NewTextHandler(o.log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	table := o.Routes()
	echo := remoting.Route{Inline: true, Handler: func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
		return handler.Success(), nil
	}}
	for _, code := range []protocol.RequestCode{protocol.SendMessage, protocol.PullMessage, protocol.Heartbeat, protocol.UpdateAndCreateTopic, protocol.GetRouteInfoByTopic} {
		table[code] = echo
	}
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Guard: o.Guard(nil)}, table)
	if err != nil {
		t.Fatal(err)
	}
	o.addr = server.Addr().String()
	run(t, server.Run)
	return o
}

func run(t testing.TB, f func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := f(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
}

// caller is one connection, signing as one user.
type caller struct {
	o      *office
	client *remoting.Client
	signer *signature.Signer
}

func (o *office) as(name, secret string) *caller {
	c := &caller{o: o, signer: signature.NewSigner(signature.Credentials{AccessKey: name, SecretKey: secret})}
	c.client = remoting.NewClient(remoting.ClientOptions{Signer: c.signer})
	run(o.t, c.client.Run)
	return c
}

func (c *caller) ask(code protocol.RequestCode, h protocol.Header, body any) *protocol.Command {
	c.o.t.Helper()
	var text []byte
	var err error
	if body != nil {
		text, err = protocol.Marshal(body)
	}
	if err != nil {
		c.o.t.Fatal(err)
	}
	answer, err := c.client.Call(context.Background(), c.o.addr, protocol.NewRequest(code, h, text))
	if err != nil {
		c.o.t.Fatal(err)
	}
	return answer
}

// must asks what has to succeed, and decodes the body into v.
func (c *caller) must(code protocol.RequestCode, h protocol.Header, body, v any) {
	c.o.t.Helper()
	answer := c.ask(code, h, body)
	if err := answer.Err(); err != nil {
		c.o.t.Fatalf("%s: %v", code, err)
	}
	if v != nil {
		if err := protocol.Unmarshal(answer.Body, v); err != nil {
			c.o.t.Fatalf("%s: %v in %q", code, err, answer.Body)
		}
	}
}

func (c *caller) refused(code protocol.RequestCode, h protocol.Header, body any, want protocol.ResponseCode, remark string) {
	c.o.t.Helper()
	if a := c.ask(code, h, body); a.ResponseCode() != want || !strings.Contains(a.Remark, remark) {
		c.o.t.Errorf("%s: %s %q, want %s %q", code, a.ResponseCode(), a.Remark, want, remark)
	}
}

func (c *caller) createUser(name, password, kind string) {
	c.o.t.Helper()
	c.must(protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, protocol.UserInfo{Password: password, UserType: kind}, nil)
}

func (c *caller) allow(name string, rules ...string) {
	c.o.t.Helper()
	info := protocol.ACLInfo{Policies: []protocol.PolicyInfo{{}}}
	for _, text := range rules {
		info.Policies[0].Entries = append(info.Policies[0].Entries, entry(text))
	}
	c.must(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:" + name}, info, nil)
}

func send(topic string) protocol.Header {
	return &protocol.SendMessageRequest{Topic: []byte(topic), ProducerGroup: []byte("p"), DefaultTopic: []byte("TBW102")}
}

func pull(group, topic string) protocol.Header {
	return &protocol.PullMessageRequest{ConsumerGroup: []byte(group), Topic: []byte(topic)}
}

var guarded = Settings{Authentication: true, Authorization: true, Supers: []Login{root}}

// TestRequestsNeedTheSignatureOfOneWhoMay (fault F62): each rule holds, from the next request
// on and on connections that are open.
func TestRequestsNeedTheSignatureOfOneWhoMay(t *testing.T) {
	o := open(t, t.TempDir(), guarded)
	admin, nobody, app, wrong := o.as(root.Name, root.Password), o.as("", ""), o.as("app", "app-secret"), o.as("app", "guess")
	nobody.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "must be signed")
	nobody.refused(protocol.AuthListUser, nil, nil, protocol.NoPermission, "must be signed")
	app.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "the signature does not fit")
	admin.createUser("app", "app-secret", "Normal")
	app.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "User:app has no permission to access Topic:orders")
	admin.allow("app", "Allow Topic:orders* Pub,Sub", "Allow Group:billing Sub")
	app.must(protocol.SendMessage, send("orders"), nil, nil)
	app.must(protocol.SendMessage, send("%RETRY%billing"), nil, nil)
	app.must(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "TBW102"}, nil, nil)
	app.refused(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "stock"}, nil, protocol.NoPermission, "Topic:stock")
	app.refused(protocol.SendMessage, send("TBW102"), nil, protocol.NoPermission, "Topic:TBW102")
	app.must(protocol.PullMessage, pull("billing", "orders-eu"), nil, nil)
	app.must(protocol.PullMessage, pull("billing", "%RETRY%billing"), nil, nil)
	app.must(protocol.PullMessage, pull("billing", "%RETRY%billing_orders"), nil, nil)
	app.refused(protocol.PullMessage, pull("billing", "%RETRY%billing_stock"), nil, protocol.NoPermission, "Topic:stock")
	app.refused(protocol.PullMessage, pull("billing", "%RETRY%other"), nil, protocol.NoPermission, "Group:other")
	app.refused(protocol.PullMessage, pull("other", "orders"), nil, protocol.NoPermission, "Group:other")
	app.refused(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{Topic: "orders"}, nil, protocol.NoPermission, "Topic:orders")
	app.refused(protocol.AuthListUser, nil, nil, protocol.NoPermission, "Cluster:DefaultCluster")
	beat := protocol.HeartbeatData{ConsumerDataSet: []protocol.ConsumerData{{GroupName: "billing", SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "orders"}, {Topic: "%RETRY%billing"}}}}}
	app.must(protocol.Heartbeat, nil, beat, nil)
	beat.ConsumerDataSet[0].SubscriptionDataSet[0].Topic = "stock"
	app.refused(protocol.Heartbeat, nil, beat, protocol.NoPermission, "Topic:stock")
	wrong.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "the signature does not fit")

	admin.must(protocol.AuthDeleteACL, &protocol.DeleteACLRequest{Subject: "User:app", Resource: "Topic:orders*"}, nil, nil)
	app.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "no permission")
	admin.must(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "app"}, protocol.UserInfo{UserStatus: "disable"}, nil)
	app.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "User:app is disabled")
	admin.must(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "app"}, nil, nil)
	app.refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "the signature does not fit")
	if log := o.log.String(); !strings.Contains(log, "request refused") || !strings.Contains(log, "user created") || strings.Contains(log, "-secret") {
		t.Errorf("log lacks a line or tells a secret:\n%s", log)
	}
}

// TestWithoutRulesEveryUserMay: authentication alone asks who it is.
func TestWithoutRulesEveryUserMay(t *testing.T) {
	o := open(t, t.TempDir(), Settings{Authentication: true, Supers: []Login{root}})
	o.as(root.Name, root.Password).createUser("app", "s", "")
	app := o.as("app", "s")
	app.must(protocol.SendMessage, send("orders"), nil, nil)
	app.refused(protocol.AuthCreateUser, &protocol.UserRequest{Username: "x"}, protocol.UserInfo{Password: "x", UserType: "Super"}, protocol.NoPermission, "only be create by super user")
	app.refused(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "root"}, protocol.UserInfo{Password: "x"}, protocol.NoPermission, "only be update by super user")
	app.refused(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "root"}, nil, protocol.NoPermission, "super user")
	var users []protocol.UserInfo
	app.must(protocol.AuthListUser, nil, nil, &users)
	for _, u := range users {
		if u.Password != "" {
			t.Errorf("%s's secret key was told to a user who is not super", u.Username)
		}
	}
}

// TestUsersAndRulesAreManaged goes through all ten requests, in the words of Apache's tools.
func TestUsersAndRulesAreManaged(t *testing.T) {
	dir := t.TempDir()
	o := open(t, dir, guarded)
	admin := o.as(root.Name, root.Password)
	admin.createUser("bob", "b", "normal")
	admin.refused(protocol.AuthCreateUser, &protocol.UserRequest{Username: "bob"}, protocol.UserInfo{Password: "x"}, protocol.NoPermission, "The user is existed")
	admin.refused(protocol.AuthCreateUser, &protocol.UserRequest{Username: "eve"}, protocol.UserInfo{}, protocol.NoPermission, "password can not be blank")
	admin.refused(protocol.AuthCreateUser, &protocol.UserRequest{}, protocol.UserInfo{}, protocol.InvalidParameter, "The username is blank")
	admin.refused(protocol.AuthCreateUser, &protocol.UserRequest{Username: "a\nb"}, protocol.UserInfo{Password: "x"}, protocol.NoPermission, "not allowed")
	admin.refused(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "eve"}, protocol.UserInfo{}, protocol.NoPermission, "The user is not exist")
	admin.refused(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "root"}, nil, protocol.NoPermission, "last super user")
	admin.must(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "eve"}, nil, nil)

	var bob protocol.UserInfo
	admin.must(protocol.AuthGetUser, &protocol.UserRequest{Username: "bob"}, nil, &bob)
	if want := (protocol.UserInfo{Username: "bob", Password: "b", UserType: "Normal", UserStatus: "enable"}); bob != want {
		t.Errorf("have %+v", bob)
	}
	if a := admin.ask(protocol.AuthGetUser, &protocol.UserRequest{Username: "eve"}, nil); a.Err() != nil || a.Body != nil {
		t.Errorf("a user who is not there: %v %q", a.Err(), a.Body)
	}

	admin.allow("bob", "Allow Topic:a Pub 10.0.0.1,10.2.0.0/16", "Deny Group:* All")
	admin.allow("bob", "Deny Topic:a Sub")
	var rules protocol.ACLInfo
	admin.must(protocol.AuthGetACL, &protocol.ACLRequest{Subject: "User:bob"}, nil, &rules)
	want := protocol.ACLInfo{Subject: "User:bob", Policies: []protocol.PolicyInfo{{PolicyType: "Custom", Entries: []protocol.PolicyEntryInfo{
		{Resource: "Topic:a", Actions: []string{"Sub"}, Decision: "Deny"}, {Resource: "Group:*", Actions: []string{"All"}, Decision: "Deny"},
	}}}}
	if !reflect.DeepEqual(rules, want) {
		t.Errorf("have %+v\nwant %+v", rules, want)
	}
	var all []protocol.ACLInfo
	admin.must(protocol.AuthListACL, &protocol.ListACLsRequest{SubjectFilter: "bo", ResourceFilter: "Group"}, nil, &all)
	if len(all) != 1 || len(all[0].Policies[0].Entries) != 1 || all[0].Policies[0].Entries[0].Resource != "Group:*" {
		t.Errorf("listed %+v", all)
	}
	admin.refused(protocol.AuthGetACL, &protocol.ACLRequest{Subject: "User:eve"}, nil, protocol.NoPermission, "The subject is not exist")
	admin.refused(protocol.AuthGetACL, &protocol.ACLRequest{Subject: "Role:eve"}, nil, protocol.NoPermission, "want User:name")
	admin.refused(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:bob"}, protocol.ACLInfo{}, protocol.NoPermission, "policies is empty")
	admin.refused(protocol.AuthDeleteACL, &protocol.DeleteACLRequest{Subject: "User:root"}, nil, protocol.NoPermission, "The acl is not exist")

	// Another Control finds it all in the file, which nobody else may read.
	again := open(t, dir, guarded)
	var found protocol.ACLInfo
	again.as(root.Name, root.Password).must(protocol.AuthGetACL, &protocol.ACLRequest{Subject: "User:bob"}, nil, &found)
	if !reflect.DeepEqual(found, want) {
		t.Errorf("after a start: %+v", found)
	}
	files, err := filepath.Glob(filepath.Join(dir, FileName+"*"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v %v", file, info.Mode(), err)
		}
	}
	admin.must(protocol.AuthDeleteACL, &protocol.DeleteACLRequest{Subject: "User:bob"}, nil, nil)
	if a := admin.ask(protocol.AuthListACL, nil, nil); a.Err() != nil || a.Body != nil {
		t.Errorf("no rules: %v %q", a.Err(), a.Body)
	}
}

// TestOperatorsFromElsewhereMustSign: until requests have to be signed, clients are served as
// ever, and operators on this host.
func TestOperatorsFromElsewhereMustSign(t *testing.T) {
	o := open(t, t.TempDir(), Settings{Supers: []Login{root}})
	o.as("", "").createUser("bob", "b", "Normal") // from this host
	o.as("", "").allow("bob", "Allow Topic:bobs* Create")
	far := &guard{control: o.Control, from: netip.MustParseAddr("10.1.2.3")}
	admit := func(code protocol.RequestCode, h protocol.Header, name, secret string) string {
		req := protocol.NewRequest(code, h, nil)
		signature.NewSigner(signature.Credentials{AccessKey: name, SecretKey: secret}).Sign(req)
		if err := far.Admit(req); err != nil {
			return err.Error()
		}
		return ""
	}
	create := &protocol.CreateTopicRequest{Topic: "bobs-own"}
	for _, tt := range []struct {
		what, have, want string
	}{
		{"client", admit(protocol.SendMessage, send("orders"), "", ""), ""},
		{"client with keys of old", admit(protocol.SendMessage, send("orders"), "who", "knows"), ""},
		{"another broker", admit(protocol.RegisterBroker, nil, "", ""), ""},
		{"unsigned", admit(protocol.UpdateAndCreateTopic, create, "", ""), "access.unsigned_remote_operators"},
		{"super user", admit(protocol.UpdateAndCreateTopic, create, root.Name, root.Password), ""},
		{"wrong key", admit(protocol.UpdateAndCreateTopic, create, root.Name, "guess"), "does not fit"},
		{"user with a rule", admit(protocol.UpdateAndCreateTopic, create, "bob", "b"), ""},
		{"user without", admit(protocol.GetBrokerConfig, nil, "bob", "b"), "no permission"},
		{"unknown code", admit(4711, nil, "", ""), "must be signed"},
	} {
		if tt.want == "" && tt.have != "" || !strings.Contains(tt.have, tt.want) {
			t.Errorf("%s: %q, want %q", tt.what, tt.have, tt.want)
		}
	}
	if err := o.Configure(Settings{UnsignedRemoteOperators: true}); err != nil {
		t.Fatal(err)
	}
	if err := admit(protocol.UpdateAndCreateTopic, create, "", ""); err != "" {
		t.Errorf("though it is open to all: %s", err)
	}
}

// TestDenialHoldsWhereMessagesWait: who may read all topics but one does not get its messages
// while they wait among those of others.
func TestDenialHoldsWhereMessagesWait(t *testing.T) {
	o := open(t, t.TempDir(), guarded)
	admin, app := o.as(root.Name, root.Password), o.as("app", "s")
	admin.createUser("app", "s", "")
	admin.allow("app", "Allow Topic:* All", "Deny Topic:secret All", "Allow Group:* All")
	app.must(protocol.PullMessage, pull("g", "orders"), nil, nil)
	for _, topic := range []string{"secret", "SCHEDULE_TOPIC_XXXX", "rmq_sys_wheel_timer", "RMQ_SYS_TRANS_HALF_TOPIC", "TRANS_CHECK_MAX_TIME_TOPIC"} {
		app.refused(protocol.PullMessage, pull("g", topic), nil, protocol.NoPermission, "no permission")
	}
	admin.allow("app", "Allow Cluster:* Get")
	app.must(protocol.PullMessage, pull("g", "SCHEDULE_TOPIC_XXXX"), nil, nil)
	admin.allow("app", "Deny Topic:* All")
	app.refused(protocol.PullMessage, pull("g", "SCHEDULE_TOPIC_XXXX"), nil, protocol.NoPermission, "Topic:SCHEDULE_TOPIC_XXXX")
}

// TestKeysStayOnThisHost: where operators of other hosts need not sign, they are not told what
// others sign with, whatever name they give.
func TestKeysStayOnThisHost(t *testing.T) {
	o := open(t, t.TempDir(), Settings{UnsignedRemoteOperators: true, Supers: []Login{root}})
	req := protocol.NewRequest(protocol.AuthListUser, nil, nil)
	signature.NewSigner(signature.Credentials{AccessKey: root.Name, SecretKey: "guess"}).Sign(req)
	if o.maySeeKeys(new(remoting.Conn), req) { // which comes from nowhere near
		t.Error("secret keys are told to anybody")
	}
	var users []protocol.UserInfo
	if o.as("", "").must(protocol.AuthListUser, nil, nil, &users); len(users) != 1 || users[0].Password != root.Password {
		t.Errorf("on this host: %+v", users)
	}
}

// TestStrangersTakeNoMemory: what an unsigned request calls its user is neither kept nor logged.
func TestStrangersTakeNoMemory(t *testing.T) {
	o := open(t, t.TempDir(), guarded)
	far := &guard{control: o.Control, from: netip.MustParseAddr("10.1.2.3")}
	req := protocol.NewRequest(protocol.SendMessage, send("orders"), nil)
	req.AddField(signature.AccessKey, strings.Repeat("x", 1<<20))
	if err := far.Admit(req); err == nil || len(err.Remark) > 1024 {
		t.Errorf("%.200v", err)
	}
	if cap(far.name) > 1024 || o.log.Len() > 4096 {
		t.Errorf("%d bytes kept, %d logged", cap(far.name), o.log.Len())
	}
}

// TestConfiguredPasswordCountsWhenItChanges: neither a start nor a reload takes back what a
// tool has set since.
func TestConfiguredPasswordCountsWhenItChanges(t *testing.T) {
	dir := t.TempDir()
	o := open(t, dir, guarded)
	o.as(root.Name, root.Password).must(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "root"}, protocol.UserInfo{Password: "from-tool"}, nil)
	o = open(t, dir, guarded)
	tool := o.as(root.Name, "from-tool")
	tool.must(protocol.AuthListUser, nil, nil, nil)
	changed := guarded
	changed.Supers = []Login{{"root", "from-file"}}
	if err := o.Configure(changed); err != nil {
		t.Fatal(err)
	}
	tool.refused(protocol.AuthListUser, nil, nil, protocol.NoPermission, "does not fit")
	tool.signer.Set(signature.Credentials{AccessKey: "root", SecretKey: "from-file"})
	tool.must(protocol.AuthListUser, nil, nil, nil)
}

// TestFormerAdminIsNamed: another name in the configuration does not end the rights of the first.
func TestFormerAdminIsNamed(t *testing.T) {
	o := open(t, t.TempDir(), guarded)
	renamed := guarded
	renamed.Supers = []Login{{"chief", "c"}}
	if err := o.Configure(renamed); err != nil {
		t.Fatal(err)
	}
	if log := o.log.String(); strings.Count(log, "still a super user") != 1 || !strings.Contains(log, "user=root") {
		t.Errorf("%s", log)
	}
	o.as("chief", "c").must(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "root"}, nil, nil)
}

func TestNobodyIsLockedOut(t *testing.T) {
	_, err := Open(t.TempDir(), Options{Settings: Settings{Authentication: true}})
	if err == nil || !strings.Contains(err.Error(), "no super user") {
		t.Errorf("have %v", err)
	}
	o := open(t, t.TempDir(), Settings{})
	if err := o.Configure(Settings{Authentication: true}); err == nil {
		t.Error("authentication without a super user was taken")
	}
	o.as("", "").must(protocol.SendMessage, send("orders"), nil, nil) // nothing has changed
}

// TestLostTableLetsNobodyIn: but those whom the configuration names.
func TestLostTableLetsNobodyIn(t *testing.T) {
	dir := t.TempDir()
	o := open(t, dir, guarded)
	o.as(root.Name, root.Password).createUser("app", "s", "Super")
	for _, suffix := range []string{"", ".bak"} {
		if err := os.WriteFile(filepath.Join(dir, FileName+suffix), []byte("\x00\x00"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	o = open(t, dir, guarded)
	o.as("app", "s").refused(protocol.SendMessage, send("orders"), nil, protocol.NoPermission, "does not fit")
	o.as(root.Name, root.Password).must(protocol.SendMessage, send("orders"), nil, nil)
}

// FuzzBodies takes any text for a user, for rules and for what requests name: it is refused, or
// becomes a user that the table gives back as it was, and nothing is allowed without a rule.
func FuzzBodies(f *testing.F) {
	f.Add(`{"password":"p","userType":"Super"}`, "bob")
	f.Add(`{"subject":"User:bob","policies":[{"policyType":"Custom","entries":[{"resource":"Topic:*","actions":["All"],"decision":"Allow"}]}]}`, "bob")
	f.Add(`{"consumerDataSet":[{"groupName":"g","subscriptionDataSet":[{"topic":"t"}]}]}`, "x")
	f.Add(`[]`, "")
	c, err := Open(f.TempDir(), Options{})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, body, name string) {
		g := &guard{control: c, of: c.now.Load(), user: &user{name: "u"}}
		for _, code := range protocol.RequestCodes() {
			g.code, g.needs = code, needsOf(code)
			err := g.authorize(protocol.NewRequest(code, &protocol.UserRequest{Username: name}, []byte(body)))
			if err == nil && g.needs.Named == nil && len(g.needs.Needs) > 0 && !g.needs.Needs[0].Optional {
				t.Fatalf("%s was allowed without a rule", code)
			}
		}
		name, info, err := userOf(protocol.NewRequest(0, &protocol.UserRequest{Username: name}, []byte(body)))
		if err != nil {
			return
		}
		u, err := (&user{name: name}).with(info)
		if err != nil {
			return
		}
		var rules protocol.ACLInfo
		if err := protocol.Unmarshal([]byte(body), &rules); err != nil {
			return
		}
		if u.rules, err = parsePolicies(rules.Policies); err != nil {
			return
		}
		text, err := protocol.Marshal(form(protocol.DataVersion{}, maps.All(changes{name: u})))
		if err != nil {
			t.Fatal(err)
		}
		var file tableFile
		if err := errors.Join(protocol.Unmarshal(text, &file), file.check()); err != nil {
			t.Fatalf("%v in %q", err, text)
		}
		if again, err := file.UserTable[name].user(name); err != nil || !reflect.DeepEqual(again, u) {
			t.Fatalf("%+v comes back from %q as %+v, %v", u, text, again, err)
		}
	})
}

// BenchmarkAdmit is what a guard costs a request.
func BenchmarkAdmit(b *testing.B) {
	for name, s := range map[string]Settings{"open": {}, "signed": {Authentication: true, Supers: []Login{root}}, "rules": guarded} {
		b.Run(name, func(b *testing.B) {
			c, err := Open(b.TempDir(), Options{Settings: s})
			if err != nil {
				b.Fatal(err)
			}
			u := &user{name: "app", password: "s", rules: book(b, []string{"Allow Topic:orders* Pub", "Deny * All"})}
			if err := c.users.Load().Change(func(*view) (changes, error) { return changes{"app": u}, nil }); err != nil {
				b.Fatal(err)
			}
			req := protocol.NewRequest(protocol.SendMessage, send("orders"), bytes.Repeat([]byte("x"), 1024))
			signature.NewSigner(signature.Credentials{AccessKey: "app", SecretKey: "s"}).Sign(req)
			g := &guard{control: c, from: netip.MustParseAddr("10.0.0.1")}
			b.ReportAllocs()
			for b.Loop() {
				if err := g.Admit(req); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestAdmittingAllocatesNothing: every message passes here.
func TestAdmittingAllocatesNothing(t *testing.T) {
	c, err := Open(t.TempDir(), Options{Settings: guarded})
	if err != nil {
		t.Fatal(err)
	}
	u := &user{name: "app", password: "s", rules: book(t, []string{"Allow Topic:* Sub", "Allow Group:g Sub"})}
	if err := c.users.Load().Change(func(*view) (changes, error) { return changes{"app": u}, nil }); err != nil {
		t.Fatal(err)
	}
	req := protocol.NewRequest(protocol.PullMessage, pull("g", "orders"), nil)
	signature.NewSigner(signature.Credentials{AccessKey: "app", SecretKey: "s"}).Sign(req)
	g := &guard{control: c, from: netip.MustParseAddr("10.0.0.1")}
	if err := g.Admit(req); err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() { g.Admit(req) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
