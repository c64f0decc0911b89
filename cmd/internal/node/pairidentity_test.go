package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const (
	pairGateway = "127.0.0.1:443"
	pairURL     = upstreamKey + "url=sluice://" + pairGateway
)

// A securedPair is two sidecars and their witness, with a running core.
type securedPair struct {
	*securedSite
	hosts []*member
	sent  []string
}

func newSecuredPair(t *testing.T) *securedPair {
	p := &securedPair{securedSite: newSecuredSite(t)}
	p.runCore()
	p.hosts = declaredHosts(t, p.network, "cluster={members: ['a=127.0.0.1:7000', 'b=127.0.0.1:7010'], witness: 'c=127.0.0.1:7020'}", shortBackoff)
	return p
}

func (p *securedPair) newToken(edge string, uses int) *enroll.Token {
	time.Sleep(time.Second) // joins are ordered by their times
	token, err := p.authority.NewToken(enroll.Claims{Addresses: []string{pairGateway}, Edge: edge, Uses: uses, Expires: time.Now().Add(time.Hour).Unix(), Send: []string{"*"}})
	must(p.t, err)
	return token
}

func (p *securedPair) start(settings ...string) {
	for _, h := range p.hosts {
		h.set(settings...)
		h.startWith()
	}
}

func (p *securedPair) roles() (master, slave *member) {
	p.t.Helper()
	master, slaves := awaitElected(p.t, p.hosts[:2]...)
	return master, slaves[0]
}

// forward sends a message through a host, and waits until the core has each message once.
func (p *securedPair) forward(h *member) {
	p.t.Helper()
	p.sent = append(p.sent, fmt.Sprint(len(p.sent)))
	h.post("demo", p.sent[len(p.sent)-1])
	awaitBodies(p.t, p.admin, "demo", p.sent...)
}

// forwardThroughBoth lets each host lead in turn.
func (p *securedPair) forwardThroughBoth() {
	p.t.Helper()
	for range 2 {
		master, slave := p.roles()
		handOver(p.t, master, slave)
		p.roles()
		p.forward(slave)
		awaitHealthy(p.t, slave.Node)
	}
}

// join does what 'sluice join' does on a host.
func (p *securedPair) join(h *member, token *enroll.Token) {
	c, err := h.options.Loader.Load()
	must(p.t, err)
	m, err := agent.OpenMember(c, node.StoreDir(c, "sidecar"), token, nil)
	must(p.t, err)
	urls, err := gateway.ParseURLs(gateway.EnrolledURLs(token.Addresses))
	must(p.t, err)
	must(p.t, gateway.NewEnrolledNetwork(p.network, urls, m, token).Join(p.t.Context()))
}

// expectSteady requires that the pair keeps its master, which accepts messages.
func (p *securedPair) expectSteady() {
	p.t.Helper()
	master, _ := p.roles()
	term := master.Replica().Status().Term
	time.Sleep(90 * time.Second)
	if now := master.Replica().Status(); now.Term != term {
		p.t.Fatalf("the master of term %d is now %+v", term, now)
	}
	master.post("other", "spooled")
}

func TestPairForwardsAfterBothDisksAreLostInTurn(t *testing.T) {
	fixture.Slow(t)
	for _, accident := range []string{"used token", "deleted token", "another token", "restored"} {
		t.Run(accident, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				p, file := newSecuredPair(t), filepath.Join(t.TempDir(), "token")
				token := p.newToken("site", 1)
				fixture.WriteFile(t, file, token.Text())
				for _, h := range p.hosts {
					h.options.Loader.File = file + ".yaml"
				}
				fixture.WriteFile(t, file+".yaml", fmt.Sprintf("sidecar: {upstreams: {core: {kind: rocketmq, token: '${file:%s}'}}}", file))
				p.start()
				p.forwardThroughBoth()
				switch accident {
				case "deleted token":
					must(t, os.Remove(file))
				case "another token":
					fixture.WriteFile(t, file, p.newToken("site", 1).Text())
				}
				for _, h := range p.hosts[:2] {
					data, backup := h.Config().Data, t.TempDir()
					if accident == "restored" {
						p.outdateBackup(h, backup)
					}
					h.Stop()
					must(t, os.RemoveAll(data))
					must(t, os.CopyFS(data, os.DirFS(backup)))
					h.startWith()
					p.forwardThroughBoth()
					if info, err := os.Stat(filepath.Join(data, "sidecar", enroll.PairFile)); err != nil || info.Mode().Perm() != 0o600 {
						t.Errorf("the copy of the key: %v, %v", info, err)
					}
					if m, err := agent.OpenMember(h.Config(), node.StoreDir(h.Config(), "sidecar"), nil, nil); err != nil || !m.JoinedWith(token) {
						t.Errorf("the pair has lost its first enrollment: %v", err)
					}
				}
				p.hosts[2].Stop()
				p.hosts[2].startWith()
			})
		})
	}
}

func TestEmptyHostWithTheDefaultUpstreamRestartsAsJoined(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p := newSecuredPair(t)
		token := upstreamKey + "token=" + p.newToken("site", 1).Text()
		for _, h := range p.hosts {
			h.startWith(token)
		}
		master, slave := p.roles()
		p.forward(master)
		slave.Stop()
		must(t, os.RemoveAll(slave.Config().Data))
		empty, err := node.Open(slave.options)
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := empty.Run(ctx); !errors.Is(err, enroll.ErrNewIdentity) {
			t.Fatalf("the host has not asked for a restart: %v", err)
		}
		slave.startWith()
		p.forwardThroughBoth()
	})
}

// outdateBackup copies a host's data, and then has the pair replace its key twice.
func (p *securedPair) outdateBackup(h *member, backup string) {
	h.Stop()
	must(p.t, os.CopyFS(backup, os.DirFS(h.Config().Data)))
	h.startWith()
	for range 2 {
		p.setAuthority(p.authority.Rotate())
		_, err := p.core.Reload(p.t.Context())
		must(p.t, err)
		p.forwardThroughBoth()
	}
}

func TestPairWithoutIdentityWaitsForAJoinOnEitherHost(t *testing.T) {
	fixture.Slow(t)
	for _, onSlave := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
			p := newSecuredPair(t)
			p.start(pairURL)
			time.Sleep(20 * time.Second)
			master, slave := p.hosts[0], p.hosts[1]
			if slave.Replica().Status().Role == replica.Master {
				master, slave = slave, master
			}
			master.expectHTTP("POST", "/v1/topics/demo/messages", "never", http.StatusServiceUnavailable)
			master.awaitControl("/v1/status", "mount its disk")
			if onSlave {
				slave.Stop()
				p.join(slave, p.newToken("site", 1))
				slave.startWith()
			} else {
				p.join(master, p.newToken("site", 1))
			}
			p.forwardThroughBoth()
		})
	}
}

func TestRevokedPairKeepsItsMasterUntilItsSlaveHasJoined(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p := newSecuredPair(t)
		token := p.newToken("site", 2)
		p.join(p.hosts[0], token)
		p.join(p.hosts[1], token)
		p.start(pairURL)
		p.forwardThroughBoth()
		master, slave := p.roles()
		p.revoke(p.core, "site")
		master.post("other", "spooled")
		p.expectSteady()
		p.join(slave, p.newToken("site", 1))
		slave.Stop()
		slave.startWith()
		slave.await(replica.Serving)
		p.forwardThroughBoth()
		p.stopCore()
		p.expectSteady()
	})
}

func TestPairsSpareEnrollmentDoesNotHoldUpARetirement(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p := newSecuredPair(t)
		token := p.newToken("site", 2)
		p.join(p.hosts[0], token)
		p.join(p.hosts[1], token)
		p.setAuthority(p.authority.Rotate())
		_, err := p.core.Reload(t.Context())
		must(t, err)
		expectOutdated := func(want int) {
			req := protocol.NewRequest(protocol.ListOutdatedEdges, nil, []byte(p.authority.Fingerprint()))
			resp, err := p.admin.CallOK(t.Context(), p.core.Addr(node.Broker), req)
			must(t, err)
			var outdated enroll.Outdated
			must(t, json.Unmarshal(resp.Body, &outdated))
			if outdated.Count != want {
				t.Fatalf("want %d outdated edges, have %+v", want, outdated)
			}
		}
		expectOutdated(1)
		p.start(pairURL)
		p.forwardThroughBoth()
		expectOutdated(0)
	})
}

func TestSidecarStaysJoinedAsPairAndAlone(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p := newSecuredPair(t)
		token := upstreamKey + "token=" + p.newToken("", 1).Text()
		alone := func(h *member) {
			h.startWith(noCluster, "roles=sidecar", token)
			p.forward(h)
			h.Stop()
		}
		alone(p.hosts[1])
		p.start(token)
		p.forwardThroughBoth()
		p.outdateBackup(p.hosts[0], t.TempDir())
		for _, h := range p.hosts {
			h.Stop()
		}
		alone(p.hosts[1])
		alone(p.hosts[1])
	})
}

func TestHostWithAWrongPasswordGivesWay(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p := newSecuredPair(t)
		p.start(upstreamKey+"access_key=admin", upstreamKey+"secret_key=secret")
		good, bad := p.roles()
		bad.Stop()
		bad.startWith(upstreamKey + "secret_key=wrong")
		p.roles()
		handOver(t, good, bad)
		p.roles()
		p.forward(bad)

		good.Stop()
		good.startWith(upstreamKey + "secret_key=wrong")
		master, _ := p.roles()
		master.post("other", "spooled")
		time.Sleep(time.Minute) // in which each has its attempt
		p.expectSteady()
	})
}
