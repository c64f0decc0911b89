package console_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

const otherHost = "192.0.2.7" // a source address on the in-memory network

func TestWithoutAuthenticationOnlyLoopbackIsServed(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	first := start(t)
	if url := first.node.ConsoleURL(); url != "http://127.0.0.1:9880/console/" {
		t.Errorf("URL %q", url)
	}
	for _, v := range []visitor{first, first.at(node.Admin)} {
		if h, _ := v.expect("/console", "", http.StatusTemporaryRedirect); h.Get("Location") != "/console/" {
			t.Errorf("redirect to %q", h.Get("Location"))
		}
		for _, path := range []string{"/console/", api + "node"} {
			h, _ := v.expect(path, "", http.StatusOK)
			policy := h.Get("Content-Security-Policy")
			if !strings.Contains(policy, "frame-ancestors 'none'") || strings.Contains(policy, "unsafe") || h.Get("X-Content-Type-Options") != "nosniff" ||
				(h.Get("Cache-Control") == "no-store") != strings.HasPrefix(path, api) {
				t.Errorf("%s: headers %v", path, h)
			}
			v.from(otherHost).expect(path, "", http.StatusForbidden, "loopback only", "access.authentication")
			v.from(otherHost).as("any", "thing").expect(path, "", http.StatusForbidden)
			v.with("X-Forwarded-For", "127.0.0.1").expect(path, "", http.StatusForbidden, "proxy")
			v.with("Forwarded", "for=x").expect(path, "", http.StatusForbidden, "proxy")
			v.named("rebound.example").expect(path, "", http.StatusForbidden, "allowed_hosts")
		}
	}
}

func TestChangesAreProtected(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := start(t, "roles=sidecar")
	const drop, all = api + "dead-letters/drop", `{"all":true}`
	v.with("Origin", "http://localhost").expect(drop, all, http.StatusOK, `"count":0`)
	v.with("Origin", "http://other.example").expect(drop, all, http.StatusForbidden)
	v.with("Sec-Fetch-Site", "same-site").expect(drop, all, http.StatusForbidden)
	v.with("Content-Type", "text/plain").expect(drop, all, http.StatusUnsupportedMediaType)
	v.expect(drop, "", http.StatusMethodNotAllowed, `"error"`)
	for _, body := range []string{`{}`, `null`, `{"ids":[]}`, `{"all":false}`, `{"all":true,"topic":"a"}`, `{"all":true,"ids":[1]}`, `{"ids":"1"}`} {
		v.expect(drop, body, http.StatusBadRequest)
	}
	v.expect(drop, strings.Repeat(" ", 65<<10), http.StatusRequestEntityTooLarge)
	v.expect(api+"broker/topics", "", http.StatusNotFound, "no broker")
	v.expect(api+"nothing", "", http.StatusNotFound, `"error"`)
}

func TestThePasswordListOfTheHTTPInputApplies(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	first := start(t, "roles=sidecar", "sidecar.inputs.http.users=[{user: pump, password: pump-secret}]")
	for _, v := range []visitor{first, first.at(node.Admin)} {
		v.expect(api+"sidecar/topics", "", http.StatusUnauthorized)
		v.as("pump", "wrong").expect(api+"sidecar/topics", "", http.StatusUnauthorized)
		v.as("pump", "pump-secret").expect(api+"node", "", http.StatusOK, `"user":"pump"`)
		v.as("pump", "pump-secret").from(otherHost).expect(api+"node", "", http.StatusForbidden)
	}
}

// addUser creates a user with rules of the form "Topic:name Action", and returns the visitor signed in as that user.
func (v visitor) addUser(name string, rules ...string) visitor {
	v.t.Helper()
	c, err := client.Connect(v.t.Context(), client.Options{Network: v.network, AccessKey: "root", SecretKey: "root-secret", NameServers: []string{v.node.Addr(node.Namesrv)}})
	must(v.t, err)
	defer func() { _ = c.Close() }()
	policy := protocol.PolicyInfo{PolicyType: "Custom"}
	for _, rule := range rules {
		words := strings.Fields(rule)
		policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{Resource: words[0], Actions: words[1:], Decision: "Allow"})
	}
	user, err := protocol.Marshal(protocol.UserInfo{Password: name + "-secret", UserType: "Normal"})
	must(v.t, err)
	acl, err := protocol.Marshal(protocol.ACLInfo{Subject: "User:" + name, Policies: []protocol.PolicyInfo{policy}})
	must(v.t, err)
	for _, request := range []*protocol.Command{
		protocol.NewRequest(protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, user),
		protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:" + name}, acl),
	} {
		_, err = c.CallOK(v.t.Context(), v.node.Addr(node.Broker), request)
		must(v.t, err)
	}
	return v.as(name, name+"-secret")
}

func TestUsersAndRules(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := start(t, "access.authentication=true", "access.authorization=true", "access.admin={user: root, password: root-secret}")
	for _, topic := range []string{"open", "secret"} {
		v.put(topic, textIn(0, topic))
	}
	v.commit("ours", "open", 0)
	v.commit("theirs", "open", 0)
	for _, v := range []visitor{v, v.at(node.Admin)} {
		if h, _ := v.expect("/console/", "", http.StatusUnauthorized); !strings.HasPrefix(h.Get("WWW-Authenticate"), "Basic") {
			t.Errorf("headers %v", h)
		}
		v.as("root", "wrong").expect(api+"node", "", http.StatusUnauthorized)
		v.as("root", "root-secret").from(otherHost).with("X-Forwarded-For", otherHost).expect(api+"dead-letters/drop", `{"all":true}`, http.StatusOK)
	}

	consumer := v.addUser("consumer", "Topic:open Sub")
	consumer.expect(api+"broker/topics/open/messages/0/0", "", http.StatusOK, `"body":"open"`)
	consumer.expect(api+"broker/topics/open/messages/0/0/body", "", http.StatusOK, "open")
	for topic, found := range map[string]int{"open": 1, "secret": 0} {
		id := get[console.MessageDetail](v.as("root", "root-secret"), "broker/topics/"+topic+"/messages/0/0").ID
		if page := get[console.Messages](consumer, "broker/messages?key="+id); len(page.Items) != found {
			t.Errorf("the search for a message of %s found %+v", topic, page)
		}
	}
	for _, path := range []string{
		"overview", "history", "replicas", "edges", "edge?id=e", "gaps", "dead-letters", "dead-letters/1", "broker/topics", "sidecar/topics", "broker/groups", "broker/groups/ours",
		"broker/topics/open", "broker/topics/secret/messages", "broker/topics/secret/messages?key=k", "broker/topics/secret/messages/0/0", "broker/topics/absent/messages",
		"broker/topics/secret/messages/0/0/body", "dead-letters/1/body",
	} {
		consumer.expect(api+path, "", http.StatusForbidden)
	}

	viewer := v.addUser("viewer", "Cluster:DefaultCluster Get", "Topic:open Get", "Group:ours Get")
	viewer.expect(api+"overview", "", http.StatusOK)
	letter := &message.Message{Topic: "secret", Body: []byte("x")}
	letter.SetProperty(message.PropertyKeys, "order-1")
	must(t, v.node.Sidecar().ConsoleSource().Letters.Park(t.Context(), "core", letter, nil, &forward.RejectedError{Reason: "rejected"}))
	v.as("root", "root-secret").expect(api+"dead-letters?q=order-1", "", http.StatusOK, `"total":1`)
	viewer.expect(api+"dead-letters?q=order-1", "", http.StatusOK, `"total":0`)
	viewer.expect(api+"dead-letters/1/body", "", http.StatusForbidden, "Sub or Get")
	viewer.expect(api+"dead-letters/replay", `{"all":true}`, http.StatusForbidden, "Update")
	viewer.expect(api+"dead-letters/drop", `{"all":true}`, http.StatusForbidden, "Update")
	if list := get[console.Page[console.Topic]](viewer, "broker/topics").Items; len(list) != 2 || list[0].Messages != 1 ||
		list[1] != (console.Topic{Name: "secret", Queues: 4, Restricted: true}) {
		t.Errorf("topics %+v", list)
	}
	if list := get[console.Page[console.Group]](viewer, "broker/groups").Items; len(list) != 2 ||
		list[0] != (console.Group{Name: "ours", Topics: 1, Lag: 1}) || list[1] != (console.Group{Name: "theirs", Restricted: true}) {
		t.Errorf("groups %+v", list)
	}
	if list := get[console.TopicDetail](viewer, "broker/topics/open").Groups; len(list) != 1 || list[0].Name != "ours" {
		t.Errorf("groups of the topic %+v", list)
	}
}

func TestStatusWithholdsVariablesAndServersWords(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		o := nodetest.Options(network, t.TempDir(), "admin.listen=0.0.0.0:9880", "sidecar.inputs.http.listen=0.0.0.0:9801",
			"access={authentication: true, authorization: true, admin: {user: root, password: root-secret}}",
			"sidecar.upstreams={web: {kind: http, url: 'http://${HUB}/v1/topics/t/unknown'}}", "sidecar.routes=[{topics: [t], upstream: web}]")
		o.Loader.Environ = []string{"HUB=127.0.0.1:9801"}
		anonymous := visitor{t: t, network: network, node: nodetest.StartWith(t, o), listener: node.SidecarHTTP, source: "127.0.0.1", host: "localhost"}
		root := anonymous.as("root", "root-secret")
		root.expect("/v1/topics/t/messages", "{}", http.StatusOK)
		time.Sleep(time.Minute)
		viewer := root.addUser("viewer", "Cluster:DefaultCluster Get")
		const withheld, shown = "${HUB} responds with 404 Not Found: «withheld»", "127.0.0.1:9801 responds with 404 Not Found: «{"
		for _, listener := range []node.ListenerName{node.SidecarHTTP, node.Admin} {
			for _, path := range []string{"/v1/status", "/healthz", api + "overview"} {
				viewer.at(listener).expect(path, "", http.StatusOK, withheld)
				root.at(listener).expect(path, "", http.StatusOK, shown)
			}
			anonymous.at(listener).expect("/v1/status", "", http.StatusOK, withheld)
			root.as("root", "wrong").at(listener).expect("/v1/status", "", http.StatusOK, withheld)
		}
	})
}
