package node_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
)

func TestGroupAddedWhileTheFirstIsDown(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		front := []string{"roles=namesrv", securedAccess, "gateway.listen=127.0.0.1:443", "gateway.authority=" + s.file}
		names := nodetest.Start(t, s.network, s.coreDir, front...)
		s.admin = connect(t, client.Options{Network: s.network, Signer: signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "secret"})})
		runGroup := func(name, address string) {
			s.core = nodetest.Start(t, s.network, t.TempDir(), "roles=broker", securedAccess, "broker.name="+name, "broker.listen="+address)
			fixture.Must(t, admin.CreateTopic(t.Context(), s.admin, address, oneQueue("orders")))
		}
		runGroup("first", "127.0.0.1:10911")
		kept, stolen := s.runEdge(t.TempDir(), s.token("kept")), s.runEdge(t.TempDir(), s.token("stolen"))
		awaitHealthy(t, kept)
		awaitHealthy(t, stolen)
		s.core.Stop()
		body, err := json.Marshal(enroll.Revocation{Edge: "stolen"})
		fixture.Must(t, err)
		_, err = s.admin.CallOK(t.Context(), names.Addr(node.Namesrv), protocol.NewRequest(protocol.RevokeEdge, nil, body))
		fixture.Must(t, err)
		names.Stop()

		nodetest.Start(t, s.network, s.coreDir, front...)
		runGroup("added", "127.0.0.1:11911")
		post(t, s.network, kept, "1")
		post(t, s.network, stolen, "never")
		awaitReason(t, kept, "waits for the table of enrollments")
		for _, problem := range kept.Sidecar().Status().Health {
			if problem.Code == "join-needed" {
				t.Errorf("the waiting edge reports %v", problem)
			}
		}
		for _, tag := range []string{"stolen", "kept"} {
			_, err = s.admin.CallOK(t.Context(), s.core.Addr(node.Broker), protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
				ProducerGroup: []byte("shop"), Topic: []byte("orders"), DefaultTopic: []byte("TBW102"),
				Properties: message.AppendProperty(nil, message.PropertyTags, tag),
			}, []byte("for "+tag)))
			fixture.Must(t, err)
		}
		time.Sleep(afterBackoff)
		awaitReason(t, stolen, "revoked")
		awaitBodies(t, s.admin, "demo", "1")
		s.awaitCommands(kept, "for kept")
	})
}

func TestRunningEdgeGetsTheCommandsOfAnAddedGroup(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const address = "127.0.0.1:11911"
		s := newSecuredSite(t)
		s.runCore()
		edge := s.runEdge(t.TempDir(), s.token("a"))
		awaitHealthy(t, edge)
		time.Sleep(time.Minute)
		s.core = nodetest.Start(t, s.network, t.TempDir(), "roles=broker", securedAccess, "broker.name=added", "broker.listen="+address)
		fixture.Must(t, admin.CreateTopic(t.Context(), s.admin, address, oneQueue("orders")))
		s.command("open")
		sent := time.Now()
		time.Sleep(55 * time.Second)
		s.awaitCommands(edge, "open")
		if took := time.Since(sent); took > time.Minute {
			t.Errorf("the command took %v", took)
		}
	})
}

func TestRestoredCoreRevokesAnEdgeThatItDoesNotKnow(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		s.runCore()
		token := s.token("stolen")
		edge := s.runEdge(dir, token)
		awaitHealthy(t, edge)
		edge.Stop()
		s.stopCore()
		time.Sleep(time.Minute)
		s.coreDir = t.TempDir()
		s.runCore()
		body, err := json.Marshal(enroll.Revocation{Edge: "stolen", Before: time.Now().UnixMilli()})
		fixture.Must(t, err)
		_, err = s.admin.CallOK(t.Context(), s.core.Addr(node.Broker), protocol.NewRequest(protocol.RevokeEdge, nil, body))
		fixture.Must(t, err)
		edge = s.runEdge(dir, token)
		s.admit(s.awaitRefused("stolen", enroll.CauseRevoked))
		awaitHealthy(t, edge)
	})
}
