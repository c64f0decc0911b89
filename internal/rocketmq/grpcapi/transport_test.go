package grpcapi_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

var anyCertificate = &tls.Config{InsecureSkipVerify: true} // as the Java SDK

var largeMessages = []string{"broker.max_message=4MiB", "broker.store.segment=16MiB"}

func TestOnePortTakesTLSAndPlainText(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		expectStatus(t, grpctest.New(t, c.network.Dial, endpoint, anyCertificate.Clone()).Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_OK)
		c.expect(grpctest.NewReceive("t", "g"), "body")
	})
}

func TestRequiredTLSOfTheBrokerApplies(t *testing.T) {
	cert, key := fixture.Certificate(t)
	run(t, func(t *testing.T, c *cluster) {
		if err := c.Try("Heartbeat", new(rmqv2.HeartbeatRequest), new(rmqv2.HeartbeatResponse)); err == nil {
			t.Error("a call in plain text was served")
		}
		config := anyCertificate.Clone()
		config.VerifyConnection = func(state tls.ConnectionState) error { return state.PeerCertificates[0].VerifyHostname("127.0.0.1") }
		expectStatus(t, grpctest.New(t, c.network.Dial, endpoint, config).Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_OK)
	}, "roles=broker", "broker.namesrv=[]", "broker.tls={required: true, cert: "+cert+", key: "+key+"}")
}

func TestRemotingClientAtThePortIsNamedInTheLog(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		if _, err := c.sdk().CallOK(t.Context(), endpoint, protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil)); err == nil {
			t.Error("the request was served")
		}
		if log := c.node.Log.String(); !strings.Contains(log, "not HTTP/2") {
			t.Errorf("the log has no cause:\n%s", log)
		}
	})
}

func TestMalformedCalls(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		post := func(method string, body []byte) (*http.Response, *rmqv2.Status) {
			resp, err := c.Post(t.Context(), method, bytes.NewReader(body))
			must(t, err)
			defer func() { must(t, resp.Body.Close()) }()
			var first rmqv2.HeartbeatResponse
			_ = grpctest.ReadFrame(resp.Body, &first) // some have none
			_, _ = io.Copy(io.Discard, resp.Body)
			return resp, first.Status
		}
		emptyMessages := append([]byte{0, 0, 2, 0, 0}, bytes.Repeat([]byte{0x0A, 0}, 1<<16)...)
		for _, bad := range []struct {
			method, status string
			body           []byte
		}{
			{"PullMessage", "12", grpctest.Frame(new(rmqv2.PullMessageRequest))},
			{"SendMessage", "3", []byte{0, 0, 0, 0, 2, 0x0A, 9}},
			{"SendMessage", "3", emptyMessages},
			{"SendMessage", "3", []byte{0, 0, 0, 0, 9, 1}},
		} {
			if resp, _ := post(bad.method, bad.body); resp.Trailer.Get("Grpc-Status")+resp.Header.Get("Grpc-Status") != bad.status {
				t.Errorf("%s with %.12x: header %v and trailer %v, want the status %s", bad.method, bad.body, resp.Header, resp.Trailer, bad.status)
			}
		}
		_, status := post("QueryRoute", nil)
		expectStatus(t, status, rmqv2.Code_BAD_REQUEST)
		_, status = post("QueryRoute", []byte{0, 0xFF, 0xFF, 0xFF, 0xFF})
		expectStatus(t, status, rmqv2.Code_PAYLOAD_TOO_LARGE)
		for _, method := range []string{"QueryRoute", "QueryAssignment", "ReceiveMessage", "AckMessage", "ChangeInvisibleDuration",
			"ForwardMessageToDeadLetterQueue", "EndTransaction", "RecallMessage"} {
			if _, status := post(method, make([]byte, 5)); status.GetCode()/10000 != 4 {
				t.Errorf("an empty %s has the status %+v", method, status)
			}
		}
		c.Header.Del("X-Mq-Client-Id")
		expectStatus(t, c.Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_CLIENT_ID_REQUIRED)
		c.Header.Set("Content-Type", "application/json")
		if resp, _ := post("QueryRoute", []byte("{}")); resp.StatusCode != http.StatusUnsupportedMediaType {
			t.Errorf("JSON has the status %s", resp.Status)
		}
	})
}

func TestLargeMessagesOfOneConnectionTakeTurns(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		body := strings.Repeat("x", 4<<20)
		var sending sync.WaitGroup
		for range 6 {
			sending.Go(func() {
				if status := c.Send(grpctest.NewMessage("t", body)).Status; status.GetCode() != rmqv2.Code_OK {
					t.Errorf("status %+v", status)
				}
			})
		}
		sending.Wait()
		for range 6 {
			c.expect(grpctest.NewReceive("t", "g"), body)
		}
	}, largeMessages...)
}

func TestStalledSenderLosesItsMemory(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		large := grpctest.NewMessage("t", strings.Repeat("x", 4<<20))
		body, out := io.Pipe()
		var stalled sync.WaitGroup
		stalled.Go(func() {
			if resp, err := c.newClient().Post(t.Context(), "SendMessage", body); err == nil {
				_ = resp.Body.Close()
			}
		})
		_, err := out.Write(grpctest.Frame(&rmqv2.SendMessageRequest{Messages: []*rmqv2.Message{large}})[:1000])
		must(t, err)
		time.Sleep(time.Minute)

		began := time.Now()
		if c.send(grpctest.NewMessage("t", strings.Repeat("y", 50_000))); time.Since(began) > 100*time.Millisecond {
			t.Errorf("a small message waited for %v", time.Since(began))
		}
		if c.send(large); time.Since(began) < 100*time.Millisecond || time.Since(began) > 3*time.Second {
			t.Errorf("a large message waited for %v, want one check of the stalled sender", time.Since(began))
		}
		must(t, out.Close())
		stalled.Wait()
	}, largeMessages...)
}

func TestStalledConsumerLosesItsMessages(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		body := strings.Repeat("x", 4<<20)
		c.send(grpctest.NewMessage("t", body))
		request := grpctest.NewReceive("t", "g")
		request.InvisibleDuration = durationpb.New(time.Hour)
		resp, err := c.newClient().Post(t.Context(), "ReceiveMessage", bytes.NewReader(grpctest.Frame(request)))
		must(t, err)
		defer func() { _ = resp.Body.Close() }()
		time.Sleep(time.Minute)
		c.send(grpctest.NewMessage("t", body))
		request.LongPollingTimeout = durationpb.New(10 * time.Second)
		c.expect(request, body) // it waits for the memory of the first
		c.expect(request, body)
	}, largeMessages...)
}

func TestStopEndsPollsAndStreams(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		commands := c.Telemetry(t.Context(), consumerSettings("t", "g", nil))
		<-commands
		request := grpctest.NewReceive("t", "g")
		request.LongPollingTimeout = durationpb.New(time.Minute)
		began := time.Now()
		var stopping sync.WaitGroup
		stopping.Go(func() {
			time.Sleep(time.Second)
			c.node.Stop()
		})
		c.expect(request)
		if _, open := <-commands; open {
			t.Error("the telemetry stream has a further command")
		}
		if stopping.Wait(); time.Since(began) > 3*time.Second {
			t.Errorf("the node stopped after %v", time.Since(began))
		}
	})
}
