package node_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// A visit makes one request at an address, and returns why that was not served.
type visit func(t *testing.T, from sockets.Network, address string) error

// callOnce sends a request over a connection of its own, and returns its error.
func callOnce(t *testing.T, o remoting.ClientOptions, address string, request *protocol.Command) error {
	c := remoting.NewClient(o)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	running.Go(func() { _ = c.Run(ctx) })
	response, err := c.Call(ctx, address, request)
	if err != nil {
		return err
	}
	return response.Err()
}

func visitRocketMQ(code protocol.RequestCode) visit {
	return func(t *testing.T, from sockets.Network, address string) error {
		return callOnce(t, remoting.ClientOptions{Network: from}, address, protocol.NewRequest(code, nil, nil))
	}
}

func requestFrom(t *testing.T, from sockets.Network, address, method, path string) (status int, body string) {
	t.Helper()
	conn, err := from.Dial(t.Context(), address)
	must(t, err)
	defer func() { _ = conn.Close() }()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, strings.NewReader("x"))
	must(t, err)
	must(t, request.Write(conn))
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	must(t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	return response.StatusCode, string(text)
}

func visitHTTP(method, path string) visit {
	return func(t *testing.T, from sockets.Network, address string) error {
		status, body := requestFrom(t, from, address, method, path)
		if status != http.StatusOK {
			return fmt.Errorf("status %d: %s", status, body)
		}
		return nil
	}
}

func visitMQTT(t *testing.T, from sockets.Network, address string) error {
	conn, err := from.Dial(t.Context(), address)
	must(t, err)
	defer func() { _ = conn.Close() }()
	_, err = (&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "visitor", CleanStart: true}).WriteTo(conn)
	must(t, err)
	response, err := packets.ReadPacket(conn)
	must(t, err)
	if ack := response.Content.(*packets.Connack); ack.ReasonCode != 0 {
		return errors.New(ack.Properties.ReasonString)
	}
	return nil
}

func visitGRPC(t *testing.T, from sockets.Network, address string) error {
	status := grpctest.New(t, from.Dial, address, nil).Send(grpctest.NewMessage("demo", "x")).Status
	if status.Code != rmqv2.Code_OK {
		return errors.New(status.Message)
	}
	return nil
}

func visitGateway(t *testing.T, from sockets.Network, address string) error {
	urls, err := gateway.ParseURLs("ws://" + address)
	must(t, err)
	request := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "TBW102"}, nil)
	return callOnce(t, remoting.ClientOptions{Network: gateway.NewNetwork(from, urls, nil)}, address, request)
}

func TestAListenerWithoutALoginServesOnlyItsOwnHost(t *testing.T) {
	fixture.Slow(t)
	const address = "10.0.0.1:4000"
	for section, visit := range map[string]visit{
		"namesrv":                 visitRocketMQ(protocol.GetBrokerClusterInfo),
		"broker":                  visitRocketMQ(protocol.GetAllTopicConfig),
		"controller":              visitRocketMQ(protocol.AuthListUser),
		"sidecar.inputs.rocketmq": visitRocketMQ(protocol.GetBrokerClusterInfo),
		"sidecar.inputs.http":     visitHTTP(http.MethodPost, "/v1/topics/demo/messages"),
		"sidecar.inputs.mqtt":     visitMQTT,
		"http":                    visitHTTP(http.MethodPost, "/v1/topics/demo/messages"),
		"admin":                   visitHTTP(http.MethodGet, "/v1/status"),
		"grpc":                    visitGRPC,
		"gateway":                 visitGateway,
	} {
		t.Run(section, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				network := memnet.New()
				neighbour := sourcedNetwork{network, "10.0.0.2"}
				key := section + ".anonymous"
				data := t.TempDir()
				file := data + "/sluice.yaml"
				fixture.WriteFile(t, file, "{}")
				roles := "roles=namesrv,broker,controller"
				if strings.HasPrefix(section, "sidecar") {
					roles += ",sidecar"
				}
				o := nodetest.Options(network, data, roles, "access.unsigned_remote_operators=true", section+".listen="+address)
				o.Loader.File = file
				n := nodetest.StartWith(t, o)
				wantRefused := func() {
					t.Helper()
					if err := visit(t, neighbour, address); err == nil || !strings.Contains(err.Error(), key) {
						t.Errorf("another host gets %v, want a refusal that names %s", err, key)
					}
					must(t, visit(t, sourcedNetwork{network, "10.0.0.1"}, address))
				}

				if section == "admin" { // it is there for probes and metrics
					expectProblems(t, n, time.Minute, "", "")
				} else {
					expectProblems(t, n, time.Minute, "anonymous-refused", key)
				}
				wantRefused()

				fixture.WriteFile(t, file, key+": true")
				reloadNode(t, n)
				must(t, visit(t, neighbour, address))
				expectProblems(t, n, time.Hour, "", "")

				fixture.WriteFile(t, file, "{}")
				reloadNode(t, n)
				wantRefused()
			})
		})
	}
}

func TestOtherHostsGetProbesAndMetricsWithoutALogin(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		neighbour := sourcedNetwork{network, "10.0.0.2"}
		n := nodetest.Start(t, network, t.TempDir(), "admin.listen=10.0.0.1:9880", "sidecar.inputs.http.listen=10.0.0.1:9801", "sidecar.inputs.http.relay_topic=logs")
		time.Sleep(time.Minute)
		for _, address := range []string{n.Addr(node.Admin), n.Addr(node.SidecarHTTP)} {
			for _, c := range []struct {
				method, path string
				status       int
				hasBody      bool
			}{
				{http.MethodGet, "/healthz", http.StatusOK, false},
				{http.MethodGet, "/readyz", http.StatusOK, false},
				{http.MethodGet, "/metrics", http.StatusOK, true},
				{http.MethodPost, "/metrics", http.StatusForbidden, true},
				{http.MethodGet, "/v1/status", http.StatusForbidden, true},
				{http.MethodGet, "/console/", http.StatusForbidden, true},
				{http.MethodGet, "/v1/topics/demo/events", http.StatusForbidden, true},
				{http.MethodPost, "/v1/topics/demo/messages", http.StatusForbidden, true},
			} {
				status, body := requestFrom(t, neighbour, address, c.method, c.path)
				if status != c.status || (body != "") != c.hasBody {
					t.Errorf("%s %s at %s gets %d %.100q, want %d and a body: %t", c.method, c.path, address, status, body, c.status, c.hasBody)
				}
			}
		}
	})
}

func TestARefusedShipperIsToldToRepeatItsRequest(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const address = "10.0.0.1:9801"
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "sidecar.inputs.http.listen="+address, "sidecar.inputs.http.relay_topic=logs")
		for _, path := range []string{"/write", "/v1/topics/metrics/relay/api/v1/write"} {
			status, body := requestFrom(t, sourcedNetwork{network, "10.0.0.2"}, address, http.MethodPost, path)
			if status != http.StatusServiceUnavailable || !strings.Contains(body, "sidecar.inputs.http.anonymous") {
				t.Errorf("POST %s gets %d %q, want 503 with the key", path, status, body)
			}
		}
	})
}

func TestAnOpenConnectionIsRefusedWhenItsListenerLosesItsLogin(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const address = "10.0.0.1:9800"
		network := memnet.New()
		data := t.TempDir()
		o := nodetest.Options(network, data, "sidecar.inputs.rocketmq.listen="+address)
		o.Loader.File = data + "/sluice.yaml"
		fixture.WriteFile(t, o.Loader.File, "sidecar.inputs.rocketmq.users: [{user: till, password: secret}]")
		n := nodetest.StartWith(t, o)
		c := signedClient(t, sourcedNetwork{network, "10.0.0.2"}, address, "till", "secret")
		must(t, storeMessage(t.Context(), c, address, "demo"))

		fixture.WriteFile(t, o.Loader.File, "sidecar.inputs.rocketmq.users: []")
		reloadNode(t, n)
		if err := storeMessage(t.Context(), c, address, "demo"); err == nil || !strings.Contains(err.Error(), "anonymous") {
			t.Errorf("the send gives %v, want a refusal that names the key", err)
		}
	})
}

func TestASidecarKeepsItsBacklogForAListenerThatRefusesIt(t *testing.T) {
	fixture.Slow(t)
	for section, upstream := range map[string]string{
		"sidecar.inputs.http":     "{url: 'http://10.0.0.1:4000/v1/topics/{topic}/messages'}",
		"sidecar.inputs.rocketmq": "{namesrv: ['10.0.0.1:4000']}",
		"gateway":                 "{kind: rocketmq, url: 'ws://10.0.0.1:4000'}",
	} {
		t.Run(section, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				network := memnet.New()
				data := t.TempDir()
				o := nodetest.Options(network, data, section+".listen=10.0.0.1:4000")
				o.Loader.File = data + "/sluice.yaml"
				fixture.WriteFile(t, o.Loader.File, "{}")
				hub := nodetest.StartWith(t, o)
				edge := nodetest.Start(t, sourcedNetwork{network, "10.0.0.2"}, t.TempDir(), "roles=sidecar", "sidecar.upstreams={core: "+upstream+"}",
					"sidecar.inputs.rocketmq.listen=", "sidecar.inputs.http.listen=127.0.0.1:19801")
				post(t, network, edge, "one", "two")
				time.Sleep(10 * time.Minute)
				awaitReason(t, edge, section+".anonymous")

				fixture.WriteFile(t, o.Loader.File, section+".anonymous: true")
				reloadNode(t, hub)
				time.Sleep(time.Hour)
				expectForwarded(t, network, hub.Addr(node.Namesrv), "one", "two")
			})
		})
	}
}
