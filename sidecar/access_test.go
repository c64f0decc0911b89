package sidecar

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// TestDoorsAskForTheSameUsers: who must sign at one door gives name and password at the other.
func TestDoorsAskForTheSameUsers(t *testing.T) { bubble(t, testDoorsAskForTheSameUsers) }

func testDoorsAskForTheSameUsers(t *testing.T) {
	users, err := access.Open(t.TempDir(), access.Options{Settings: access.Settings{
		Authentication: true, Supers: []access.Login{{Name: "root", Password: "secret"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	s, up := upstreamOf(t, func(s *setup) { oneQueue(10)(s); s.Access = users })
	path := "/v1/topics/orders/messages"
	for _, tt := range []struct {
		user, password string
		want           int
	}{{"", "", http.StatusUnauthorized}, {"root", "guess", http.StatusForbidden}, {"who", "secret", http.StatusForbidden}, {"root", "secret", http.StatusOK}} {
		req, err := http.NewRequest(http.MethodPost, s.http+path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		if tt.user != "" {
			req.SetBasicAuth(tt.user, tt.password)
		}
		if status, text := s.do(req); status != tt.want {
			t.Errorf("%s with %s: %d %s", tt.user, tt.password, status, text)
		}
	}
	up.has(t, "orders/0", 1)
	if answer := s.request(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "orders"}, nil); answer.ResponseCode() != protocol.NoPermission {
		t.Errorf("an unsigned question at the RocketMQ door: %s", answer.ResponseCode())
	}
}

// TestPostedMessagesReachNoOtherTopic: the right to send to one topic is none to light queues that
// an upstream may have.
func TestPostedMessagesReachNoOtherTopic(t *testing.T) {
	bubble(t, testPostedMessagesReachNoOtherTopic)
}

func testPostedMessagesReachNoOtherTopic(t *testing.T) {
	dir := t.TempDir()
	const table = `{"userTable":{"root":{"password":"r","userType":"Super"},"app":{"password":"a","policies":[{"entries":[
		{"resource":"Topic:orders","actions":["Pub"],"decision":"Allow"},{"resource":"Topic:%LMQ%mine","actions":["Pub"],"decision":"Allow"}]}]}}}`
	if err := os.WriteFile(filepath.Join(dir, access.FileName), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	users, err := access.Open(dir, access.Options{Settings: access.Settings{Authentication: true, Authorization: true}})
	if err != nil {
		t.Fatal(err)
	}
	s, _ := upstreamOf(t, func(s *setup) { s.Access = users })
	for names, want := range map[string]int{"%LMQ%mine": http.StatusOK, "%LMQ%mine,%LMQ%yours": http.StatusForbidden} {
		req, err := http.NewRequest(http.MethodPost, s.http+"/v1/topics/orders/messages", strings.NewReader(`{"body":"x","properties":{"INNER_MULTI_DISPATCH":"`+names+`"}}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/x-ndjson")
		req.SetBasicAuth("app", "a")
		if status, text := s.do(req); status != want {
			t.Errorf("%s: %d %s", names, status, text)
		}
	}
}

// TestPagesOfOtherSitesSendNothing: a browser on this host reaches doors on loopback.
func TestPagesOfOtherSitesSendNothing(t *testing.T) { bubble(t, testPagesOfOtherSitesSendNothing) }

func testPagesOfOtherSitesSendNothing(t *testing.T) {
	s, up := upstreamOf(t, oneQueue(10))
	for origin, want := range map[string]int{"https://example.org": http.StatusForbidden, s.http: http.StatusOK} {
		req, err := http.NewRequest(http.MethodPost, s.http+"/v1/topics/orders/messages", strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Origin", origin)
		if status, text := s.do(req); status != want {
			t.Errorf("from %s: %d %s", origin, status, text)
		}
	}
	up.has(t, "orders/0", 1)
}

// TestDoorsSpeakTLS: with a certificate, one beside plain text and the other alone.
func TestDoorsSpeakTLS(t *testing.T) {
	known := httptest.NewTLSServer(http.NotFoundHandler()) // has a certificate for 127.0.0.1, and a client that trusts it
	defer known.Close()
	server := &tls.Config{Certificates: known.TLS.Certificates}
	s, _ := upstreamOf(t, func(s *setup) { s.HTTP.TLS, s.RocketMQ.TLS = server, server })
	answer, err := known.Client().Post("https"+strings.TrimPrefix(s.http, "http")+"/v1/topics/orders/messages", "", strings.NewReader("x"))
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Errorf("over HTTPS: %s", answer.Status)
	}
	if status, text := s.post("/v1/topics/orders/messages", "", "x"); status != http.StatusBadRequest {
		t.Errorf("plain HTTP: %d %s", status, text)
	}
	for _, secured := range []*tls.Config{nil, known.Client().Transport.(*http.Transport).TLSClientConfig} {
		client := remoting.NewClient(remoting.ClientOptions{TLS: secured})
		stop := running(t, client.Run)
		route := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "orders"}, nil)
		if answer, err := client.Call(context.Background(), s.sidecar.RocketMQAddr().String(), route); err != nil || answer.Err() != nil {
			t.Errorf("with TLS %v: %v %v", secured != nil, answer, err)
		}
		stop()
	}
}
