package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/signature"
)

func TestUsersOfASidecarWithOneClientIDGetTheirRepliesFromTheCore(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		bank, err := s.admin.NewProducer(client.ProducerOptions{Group: "p"})
		must(t, err)
		subscription := client.ConsumerOptions{Group: "bank", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromFirst}
		_, err = s.admin.Consume(t.Context(), subscription, func(ctx context.Context, m *client.Message) error { return bank.Reply(ctx, m, m.Body) })
		must(t, err)
		edge := nodetest.Start(t, s.network, t.TempDir(), "roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:21000",
			"sidecar.inputs.rocketmq.users=[{user: ann, password: a}, {user: eve, password: a}]",
			upstreamKey+"namesrv="+namesrvAddr, upstreamKey+"user=admin", upstreamKey+"password=secret")

		askers := map[string]*client.Producer{}
		for _, user := range []string{"ann", "eve"} {
			askers[user], err = connect(t, client.Options{
				Network: s.network, NameServers: []string{edge.Addr(node.SidecarRocketMQ)}, InstanceName: "same",
				Signer: signature.NewSigner(signature.Credentials{AccessKey: user, SecretKey: "a"}),
			}).NewProducer(client.ProducerOptions{Group: "p"})
			must(t, err)
		}
		for _, user := range []string{"ann", "eve", "ann"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			reply, err := askers[user].Request(ctx, client.NewMessage("orders", []byte(user)))
			cancel()
			if err != nil || string(reply.Body) != user {
				t.Errorf("%s got the reply %v and %v, want her own", user, reply, err)
			}
		}
	})
}
