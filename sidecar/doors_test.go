package sidecar

import (
	"cmp"
	"context"
	"encoding/base64"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/sockets/socketstest"
)

func (i *instance) reloadDoors(s ingest.DoorSettings) {
	i.t.Helper()
	next := i.sidecar.Settings()
	next.Ingest = ingest.Settings{rocketName: s, web.Name: s}
	if _, err := i.sidecar.Check(next); err != nil {
		i.t.Fatal(err)
	}
	i.sidecar.Apply(next)
}

func basicAuth(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func signedProducer(t *testing.T, address, user, password string) *client.Producer {
	t.Helper()
	signer := signature.NewSigner(signature.Credentials{AccessKey: user, SecretKey: password})
	c, err := client.New(client.Options{NameServers: []string{address}, Network: network, Signer: signer, CallTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	running(t, c.Run)
	p, err := client.NewProducer(c, client.ProducerOptions{Group: "test", Timeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// wantSendCode sends n messages in one request.
func wantSendCode(t *testing.T, p *client.Producer, n int, want protocol.ResponseCode) {
	t.Helper()
	batch := slices.Repeat([]message.Message{{Topic: "orders", Body: []byte("x")}}, n)
	_, err := p.SendTo(t.Context(), protocol.MessageQueue{Topic: "orders", BrokerName: "sluice"}, batch...)
	if got := cmp.Or(protocol.AsError(err), &protocol.Error{}).Code; got != want {
		t.Fatalf("send: %v, want %s", err, want)
	}
}

func TestRocketMQDoorHasUsersAndRatesThatReload(t *testing.T) {
	bubble(t, testRocketMQDoorHasUsersAndRatesThatReload)
}

func testRocketMQDoorHasUsersAndRatesThatReload(t *testing.T) {
	s, _ := upstreamOf(t, nil)
	address := s.sidecar.RocketMQAddr().String()
	nobody, slow, fast := signedProducer(t, address, "", ""), signedProducer(t, address, "slow", "s"), signedProducer(t, address, "fast", "f")
	wantSendCode(t, nobody, 1, protocol.Success)
	s.reloadDoors(ingest.DoorSettings{Users: map[string]ingest.User{"slow": {Password: "s", Rate: ingest.Rate{Messages: 1}}, "fast": {Password: "f"}}})
	wantSendCode(t, nobody, 1, protocol.NoPermission)
	wantSendCode(t, slow, 300, protocol.Success) // uses up five minutes
	wantSendCode(t, slow, 1, protocol.SystemBusy)
	wantSendCode(t, fast, 1, protocol.Success)
	s.reloadDoors(ingest.DoorSettings{Users: map[string]ingest.User{"slow": {Password: "s"}, "fast": {Password: "changed"}}})
	wantSendCode(t, slow, 1, protocol.Success)
	wantSendCode(t, fast, 1, protocol.NoPermission)
}

func TestUnixSocketsServeTheirPeersOnly(t *testing.T) {
	dir := socketstest.Dir(t)
	s, _ := upstreamOf(t, func(s *setup) { s.RocketMQ.Unix.Path, s.HTTP.Unix.Path = dir+"/r", dir+"/h" })
	if err := os.Rename(dir+"/r", dir+"/mounted"); err != nil { // as a container sees it
		t.Fatal(err)
	}
	p := signedProducer(t, "unix:"+dir+"/mounted", "", "")
	overSocket := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return sockets.Dial(ctx, "unix:"+dir+"/h") },
	}}
	for _, tt := range []struct {
		user, status int
		code         protocol.ResponseCode
	}{{os.Geteuid(), http.StatusOK, protocol.Success}, {os.Geteuid() + 1, http.StatusForbidden, protocol.NoPermission}} {
		peers, err := sockets.NewCircle([]string{strconv.Itoa(tt.user)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		s.reloadDoors(ingest.DoorSettings{Peers: peers})
		wantSendCode(t, p, 1, tt.code) // would pass if the route led to the port
		resp, err := overSocket.Post("http://sidecar/v1/topics/orders/messages", "", strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != tt.status {
			t.Errorf("for user %d: %s", tt.user, resp.Status)
		}
	}
	stranger := newClient(t, s.sidecar.RocketMQAddr().String())
	if _, err := stranger.Call(t.Context(), "unix:"+dir+"/mounted", protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil)); err == nil {
		t.Error("a client of a port can be led to a socket")
	}
}

func TestClientGoesOnWithASidecarThatHasForgottenEverything(t *testing.T) {
	path := socketstest.Dir(t) + "/r"
	p := signedProducer(t, "unix:"+path, "", "")
	for range 2 {
		s, _ := upstreamOf(t, func(s *setup) { s.RocketMQ = RocketMQDoor{Unix: UnixSocket{Path: path}} })
		if r, err := p.Send(t.Context(), &message.Message{Topic: "orders", Body: []byte("x")}); err != nil || r.Level != protocol.LevelFlushed {
			t.Fatalf("%+v, %v", r, err)
		}
		s.stop()
	}
}
