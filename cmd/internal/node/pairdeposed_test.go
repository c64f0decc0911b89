package node_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
)

func TestDeposedMasterIsNoCloneAndNoRollback(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p, site := &securedPair{securedSite: newSecuredSite(t)}, memnet.NewSite(time.Millisecond)
		ip := netip.MustParseAddr("127.0.0.1")
		core, ips := site.Boot(ip), map[*member]netip.Addr{}
		p.core = nodetest.Start(t, core, p.coreDir, "roles=namesrv,broker", securedAccess, "gateway.listen="+pairGateway, "gateway.authority="+p.file)
		p.admin = connect(t, client.Options{Network: core, Signer: signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "secret"})})
		p.hosts = declaredHosts(t, nil, "cluster={members: [a=127.0.0.2, b=127.0.0.3], witness: c=127.0.0.4}", shortBackoff)
		for _, h := range p.hosts {
			ip = ip.Next()
			h.options.Network, ips[h] = site.Boot(ip), ip
		}
		p.start(upstreamKey + "token=" + p.newToken("site", 1).Text())
		edges := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
			return p.admin.Call(ctx, p.core.Addr(node.Broker), req)
		})

		for _, frozen := range []bool{false, true} {
			master, slave := p.roles()
			p.forward(master)
			time.Sleep(5 * time.Second) // for its announcement
			var heals []func()
			if frozen {
				heals = append(heals, master.options.Network.(*memnet.Host).Pause())
			}
			for _, other := range []*member{slave, p.hosts[2]} {
				heals = append(heals, site.Block(ips[master], ips[other]), site.Block(ips[other], ips[master]))
			}
			slave.await(replica.Serving)
			p.forward(slave)
			for _, heal := range heals { // the deposed master reaches the core first
				heal()
				time.Sleep(3 * time.Second)
			}
			p.roles()
			p.forward(slave)
			awaitHealthy(t, slave.Node)
			list, err := edges.List(t.Context())
			if err != nil || len(list) != 1 || list[0].CloneAge+list[0].RollbackAge+list[0].TurnAge > 0 {
				t.Fatalf("frozen %t: the core lists %+v, %v", frozen, list, err)
			}
		}
	})
}

func TestSuccessorIsNoCloneAtABrokerThatStopsWhileItProbes(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p, site := &securedPair{securedSite: newSecuredSite(t)}, memnet.NewSite(time.Millisecond)
		ip := netip.MustParseAddr("127.0.0.1")
		core := site.Boot(ip)
		nodetest.Start(t, core, t.TempDir(), "roles=namesrv", securedAccess, "gateway.listen="+pairGateway, "gateway.authority="+p.file)
		p.core = nodetest.Start(t, core, p.coreDir, "roles=broker", securedAccess)
		p.admin = connect(t, client.Options{Network: core, Signer: signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "secret"})})
		p.hosts = declaredHosts(t, nil, "cluster={members: [a=127.0.0.2, b=127.0.0.3], witness: c=127.0.0.4}", shortBackoff)
		for _, h := range p.hosts {
			ip = ip.Next()
			h.options.Network = site.Boot(ip)
		}
		p.start(upstreamKey + "token=" + p.newToken("site", 1).Text())
		master, slave := p.roles()
		p.forward(master)

		defer master.options.Network.(*memnet.Host).Pause()()
		slave.await(replica.Serving)
		time.AfterFunc(enroll.ProbeTimeout(false)/2, p.core.Stop)
		for range 500 {
			time.Sleep(10 * time.Millisecond)
			problems := strings.Join(slave.Sidecar().Status().Problems, "\n")
			if strings.Contains(problems, "another sidecar") {
				t.Fatal(problems)
			}
		}
		nodetest.Start(t, core, p.coreDir, "roles=broker", securedAccess)
		p.forward(slave)
	})
}
