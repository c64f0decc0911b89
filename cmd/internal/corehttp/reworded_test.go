package corehttp_test

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// Both have one length, so that frames stay valid.
const denial, rewordedDenial = "has no permission to access", "lacks the right to work on "

// A rewordingNetwork changes the words of the denials that its clients read.
type rewordingNetwork struct{ sockets.Network }

type rewordingConn struct{ net.Conn }

func (n rewordingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return rewordingConn{conn}, nil
}

func (c rewordingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	copy(p, bytes.ReplaceAll(p[:n], []byte(denial), []byte(rewordedDenial)))
	return n, err
}

// The trial of an overlay decides by these reasons whether to roll back at once.
func TestRewordedDenialReachesTheVitalsOfAnEdge(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("private", 1, brokerA)
		c.createTopic("secrets", 1, brokerA)
		const hub, hubHTTP = "127.0.0.1:9921", "127.0.0.1:9922"
		c.start(t.TempDir(), "roles=sidecar", "sidecar.inputs.rocketmq.listen="+hub, "sidecar.inputs.http.listen="+hubHTTP)
		c.addAlice("[]", brokerA, brokerB, hub)
		c.manage(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:alice"}, `{"subject":"User:alice","policies":[{"entries":[
			{"resource":"Cluster:DefaultCluster","actions":["List","Get"],"decision":"Allow"}]}]}`, brokerA, brokerB)
		edge := nodetest.Start(t, rewordingNetwork{c.network}, t.TempDir(),
			"roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:9902", "sidecar.inputs.http.listen=127.0.0.1:9903",
			"sidecar.upstreams.core={kind: rocketmq, namesrv: ['"+nameServer+"'], user: alice, password: secret}",
			"sidecar.upstreams.hub={kind: http, url: 'http://"+hubHTTP+"/v1/topics/private/messages', user: alice, password: secret}",
			"sidecar.routes=[{topics: [private], upstream: core}, {topics: [private], upstream: hub}]",
			"sidecar.downlinks.one={upstream: core, from: private, to: fetched}",
			"sidecar.downlinks.many={upstream: core, from: 'secret*'}")
		c.login("", "", "127.0.0.1", nil).post("http://127.0.0.1:9903/v1/topics/private/messages", "x").want(http.StatusOK)
		time.Sleep(time.Minute)
		vitals := edge.Sidecar().Vitals(t.Context(), func(string) bool { return true })
		for _, subject := range []string{
			health.UpstreamSubject("core"), health.LaneSubject("core", "private"), health.LaneSubject("hub", "private"),
			health.DownlinkSubject("core", "one"), health.DownlinkSubject("core", "many"),
		} {
			err := vitals[subject]
			if got := errcode.ReasonOf(err); got != errcode.Denied || !strings.Contains(err.Error(), rewordedDenial) {
				t.Errorf("%s has the reason %q: %v", subject, got, err)
			}
		}
	})
}
