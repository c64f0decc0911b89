package grpcapi_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func (c *cluster) expectUnimplemented(method, feature string) {
	c.t.Helper()
	resp, err := c.Post(c.t.Context(), method, bytes.NewReader(make([]byte, 5)))
	must(c.t, err)
	must(c.t, resp.Body.Close())
	if resp.Header.Get("Grpc-Status") != "12" || !strings.Contains(resp.Header.Get("Grpc-Message"), feature) {
		c.t.Errorf("%s has the header %v, want UNIMPLEMENTED with %q", method, resp.Header, feature)
	}
}

func (c *cluster) expectUnsupportedLines(want int) {
	c.t.Helper()
	if log := c.node.Log.String(); strings.Count(log, "unsupported call rejected") != want {
		c.t.Errorf("want %d lines about unsupported calls:\n%s", want, log)
	}
}

func TestUnsupportedMethodsAreNamedAndLoggedOnce(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		features := map[string]string{
			"PullMessage": "pull consumers", "UpdateOffset": "pull consumers", "GetOffset": "pull consumers", "QueryOffset": "pull consumers",
			"SyncLiteSubscription": "lite topics", "../apache.rocketmq.v2.Admin/ChangeLogLevel": "admin service",
			"Future": "Future", "../other.Service/Call": "other.Service",
		}
		for method, feature := range features {
			c.expectUnimplemented(method, feature)
			c.expectUnimplemented(method, feature)
		}
		c.expectUnsupportedLines(len(features))
		for i := range 100 {
			c.expectUnimplemented(fmt.Sprint("Future", i), "not supported")
		}
		c.expectUnsupportedLines(64)
		time.Sleep(61 * time.Minute)
		c.expectUnimplemented("PullMessage", "pull consumers")
		c.expectUnsupportedLines(65)
	})
}

func TestUnsupportedFeaturesOfServedMethods(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		lite, named, typed := new("lite"), grpctest.NewMessage("t", "body"), grpctest.NewMessage("t", "body")
		named.SystemProperties.LiteTopic, typed.SystemProperties.MessageType = lite, rmqv2.MessageType_LITE
		for _, status := range []*rmqv2.Status{
			c.Send(named).Status, c.Send(typed).Status,
			c.Status("AckMessage", &rmqv2.AckMessageRequest{Entries: []*rmqv2.AckMessageEntry{{}, {LiteTopic: lite}}}),
			c.Status("ChangeInvisibleDuration", &rmqv2.ChangeInvisibleDurationRequest{LiteTopic: lite}),
			c.Status("ForwardMessageToDeadLetterQueue", &rmqv2.ForwardMessageToDeadLetterQueueRequest{LiteTopic: lite}),
		} {
			expectStatus(t, status, rmqv2.Code_NOT_IMPLEMENTED, "lite topics")
		}
		for kind, feature := range map[rmqv2.ClientType]string{
			rmqv2.ClientType_LITE_PUSH_CONSUMER: "lite topics", rmqv2.ClientType_LITE_SIMPLE_CONSUMER: "lite topics", rmqv2.ClientType_PULL_CONSUMER: "pull consumers",
		} {
			settings := consumerSettings("t", "g", nil)
			settings.ClientType = &kind
			expectStatus(t, (<-c.Telemetry(t.Context(), settings)).Status, rmqv2.Code_NOT_IMPLEMENTED, feature)
			expectStatus(t, c.Status("Heartbeat", &rmqv2.HeartbeatRequest{ClientType: kind}), rmqv2.Code_NOT_IMPLEMENTED, feature)
		}
		c.expectUnsupportedLines(2)
	})
}
