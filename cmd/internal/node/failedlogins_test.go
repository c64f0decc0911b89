package node_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
)

// A loginAttempt logs in as admin on a new connection, and waits for the response.
type loginAttempt func(t *testing.T, dial grpctest.Dial, address, password string)

func exchangeBytes(t *testing.T, dial grpctest.Dial, address string, request []byte) {
	conn, err := dial(t.Context(), address)
	must(t, err)
	defer func() { _ = conn.Close() }()
	_, err = conn.Write(request)
	must(t, err)
	_, err = io.ReadFull(conn, make([]byte, 4))
	must(t, err)
}

func signedAttempt(t *testing.T, dial grpctest.Dial, address, password string) {
	req := protocol.NewRequest(protocol.AuthListUser, nil, nil)
	signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: password}).Sign(req)
	exchangeBytes(t, dial, address, req.AppendTo(nil))
}

func mqttAttempt(t *testing.T, dial grpctest.Dial, address, password string) {
	connect := fmt.Sprintf("\x00\x04MQTT\x04\xc2\x00\x00\x00\x01c\x00\x05admin\x00%c%s", len(password), password)
	exchangeBytes(t, dial, address, append([]byte{0x10, byte(len(connect))}, connect...))
}

func grpcAttempt(t *testing.T, dial grpctest.Dial, address, password string) {
	grpctest.New(t, dial, address, nil).SignIn("admin", password).Send(grpctest.NewMessage("t", "x"))
}

func httpAttempt(method, path string) loginAttempt {
	return func(t *testing.T, dial grpctest.Dial, address, password string) {
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil)
		must(t, err)
		req.SetBasicAuth("admin", password)
		transport := &http.Transport{
			DisableKeepAlives: true,
			DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		}
		resp, err := transport.RoundTrip(req)
		must(t, err)
		_ = resp.Body.Close()
	}
}

func TestFailedLoginsAreSlowedDownAtEveryListener(t *testing.T) {
	fixture.Slow(t)
	const users = `[{user: admin, password: secret}]`
	core := []string{"roles=namesrv,broker", securedAccess, "http.listen=127.0.0.1:0", "grpc.listen=127.0.0.1:0", "admin.listen=127.0.0.1:0"}
	edge := []string{
		"roles=sidecar", "grpc.listen=127.0.0.1:0", "sidecar.inputs.mqtt.listen=127.0.0.1:0",
		"sidecar.inputs.rocketmq.users=" + users, "sidecar.inputs.http.users=" + users, "sidecar.inputs.mqtt.users=" + users,
	}
	post := httpAttempt(http.MethodPost, "/v1/topics/t/messages")
	for name, c := range map[string]struct {
		settings []string
		listener node.ListenerName
		attempt  loginAttempt
	}{
		"name server":    {core, node.Namesrv, signedAttempt},
		"broker":         {core, node.Broker, signedAttempt},
		"core's gRPC":    {core, node.BrokerGRPC, grpcAttempt},
		"core's HTTP":    {core, node.BrokerHTTP, post},
		"status":         {core, node.Admin, httpAttempt(http.MethodGet, "/v1/status")},
		"console":        {core, node.Admin, httpAttempt(http.MethodGet, "/console/api/node")},
		"RocketMQ input": {edge, node.SidecarRocketMQ, signedAttempt},
		"edge's gRPC":    {edge, node.SidecarGRPC, grpcAttempt},
		"HTTP input":     {edge, node.SidecarHTTP, post},
		"edge's console": {edge, node.SidecarHTTP, httpAttempt(http.MethodGet, "/console/api/node")},
		"MQTT input":     {edge, node.SidecarMQTT, mqttAttempt},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				network := memnet.New()
				address := nodetest.Start(t, network, t.TempDir(), c.settings...).Addr(c.listener)
				timed := func(source, password string, attempts int) time.Duration {
					dial := func(ctx context.Context, address string) (net.Conn, error) {
						return network.DialFrom(ctx, netip.MustParseAddr(source), address)
					}
					began := time.Now()
					for range attempts {
						c.attempt(t, dial, address, password)
					}
					return time.Since(began)
				}
				if got := timed("127.0.0.1", "wrong", 30); got < time.Second {
					t.Errorf("30 wrong passwords took %v, want at least 1s", got)
				}
				if got := timed("192.0.2.2", "wrong", 1); got > 0 {
					t.Errorf("a login from another address took %v, want no wait", got)
				}
				if got := timed("127.0.0.1", "secret", 1); got < 100*time.Millisecond {
					t.Errorf("the right guess took %v, want the 100ms of a wrong one", got)
				}
			})
		})
	}
}

func TestWrongTokensAreSlowedDown(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		client := http.Client{Transport: &http.Transport{DialContext: s.network.DialContext, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
		began := time.Now()
		for range 30 {
			resp, err := client.Post("https://"+s.core.Addr(node.Gateway), "application/json", strings.NewReader(`{"token":"wrong"}`))
			must(t, err)
			_ = resp.Body.Close()
		}
		if got := time.Since(began); got < time.Second {
			t.Errorf("30 wrong tokens took %v, want at least 1s", got)
		}
	})
}
