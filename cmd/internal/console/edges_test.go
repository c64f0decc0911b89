package console_test

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
)

const (
	livePath    = api + "edge/live?id=shop"
	replayPath  = api + "edge/replay?id=shop"
	dismissPath = api + "edge/dismiss?id=shop"
	allLetters  = `{"all":true}`
)

// A link is an edge's network. Once it is dead, it discards what the edge sends.
type link struct {
	sockets.Network
	dead atomic.Bool
}

type linkConn struct {
	net.Conn
	link *link
}

func (l *link) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := l.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return linkConn{conn, l}, nil
}

func (c linkConn) Write(p []byte) (int, error) {
	if c.link.dead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// startShop runs a core and its edge "shop", which has two dead letters. It returns the core's administrator.
func startShop(t *testing.T, mode fleet.Mode, settings ...string) (root visitor, edge *nodetest.Node, uplink *link) {
	authority, err := enroll.NewAuthority()
	must(t, err)
	file := filepath.Join(t.TempDir(), "authority.pem")
	fixture.WriteFile(t, file, string(authority.PEM()))
	root = start(t, "roles=namesrv,broker", "broker.max_message=4KiB", "gateway.listen=127.0.0.1:443", "gateway.authority="+file,
		"access={authentication: true, authorization: true, admin: {user: root, password: root-secret}}")
	token, err := authority.NewToken(enroll.Claims{
		Addresses: []string{"127.0.0.1:443"}, Edge: "shop", Uses: 1, Expires: time.Now().Add(time.Hour).Unix(), Send: []string{"*"}, Receive: []string{"commands"},
	})
	must(t, err)
	uplink = &link{Network: root.network}
	edge = nodetest.Start(t, uplink, t.TempDir(), append(settings, "roles=sidecar", "sidecar.remote="+string(mode), "sidecar.upstreams.core.token="+token.Text())...)
	producer := root.with("Content-Type", "text/plain")
	producer.node = edge
	for range 2 {
		producer.expect("/v1/topics/photos/messages", strings.Repeat("x", 5000), http.StatusOK)
	}
	time.Sleep(time.Minute) // the edge joins, forwards and reports
	return root.at(node.Admin).as("root", "root-secret"), edge, uplink
}

func TestCommandsNeedRightsOnTheirTopic(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const list, send, open = api + "commands?id=shop", api + "commands/send?id=shop", `{"body":"open","ttl":"1h"}`
		root, _, _ := startShop(t, fleet.Off, "sidecar.commands=true")
		sender, reader := root.addUser("sender", "Topic:commands Pub"), root.addUser("reader", "Topic:commands Sub")
		root.addUser("manager", "Cluster:DefaultCluster Get Update").expect(list, "", http.StatusForbidden)
		reader.expect(send, open, http.StatusForbidden)
		sender.expect(send, `{"body":"open","ttl":"soon"}`, http.StatusBadRequest)
		sender.expect(send+"*", open, http.StatusNotFound)
		sender.expect(send, open, http.StatusOK)
		time.Sleep(time.Second)
		reader.expect(list, "", http.StatusOK, `"body":"open"`, "needs the action Pub")
		if _, text := sender.expect(list, "", http.StatusOK, `"state":"stored"`); strings.Contains(string(text), "open") {
			t.Errorf("a user who may not read the topic sees bodies: %s", text)
		}
	})
}

func TestCallsOfAnEdgeNeedRightsAndTheOwnSite(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		root, edge, _ := startShop(t, fleet.Manage)
		root.expect(livePath, "", http.StatusOK, `"status":"degraded"`, `"name":"core"`, `"dead_letters":{"total":2,`, `"message_id"`, `"may_manage":true`)
		root.expect(api+"edge/live?id=absent", "", http.StatusNotFound)

		lister := root.addUser("lister", "Cluster:DefaultCluster List Update")
		lister.expect(api+"edges", "", http.StatusOK)
		lister.expect(livePath, "", http.StatusForbidden)
		lister.expect(api+"rollouts", "", http.StatusForbidden)
		viewer := root.addUser("viewer", "Cluster:DefaultCluster Get")
		_, text := viewer.expect(livePath, "", http.StatusOK, `"topic":"photos"`, `"may_manage":false`)
		if strings.Contains(string(text), "message_id") {
			t.Errorf("a user who may not read the topic sees ids: %s", text)
		}
		for _, path := range []string{replayPath, dismissPath} {
			lister.expect(path, allLetters, http.StatusForbidden)
			viewer.expect(path, allLetters, http.StatusForbidden)
			root.with("Origin", "http://other.example").expect(path, allLetters, http.StatusForbidden)
			root.with("Content-Type", "text/plain").expect(path, allLetters, http.StatusUnsupportedMediaType)
			root.expect(path, "", http.StatusMethodNotAllowed)
		}
		root.expect(replayPath, `{"ids":[]}`, http.StatusBadRequest)
		if strings.Contains(edge.Log.String(), "change requested") {
			t.Error("a rejected request has reached the edge")
		}

		operator := root.addUser("operator", "Cluster:DefaultCluster Get Update")
		operator.expect(replayPath, `{"ids":[1]}`, http.StatusOK, `"count":1`)
		operator.expect(replayPath, `{"ids":[99]}`, http.StatusBadGateway, "99")
		time.Sleep(time.Minute) // the core rejects it again
		operator.expect(replayPath, allLetters, http.StatusOK, `"count":2`)
		operator.expect(dismissPath, "{}", http.StatusOK, `"count":0`)
		edge.Log.Wait(t, "user=operator")
	})
}

func TestAnEdgeSaysWhatItDoesNotAllow(t *testing.T) {
	fixture.Slow(t)
	for mode, status := range map[fleet.Mode]int{fleet.Off: http.StatusBadGateway, fleet.Read: http.StatusOK} {
		fixture.Bubble(t, func(t *testing.T) {
			root, _, _ := startShop(t, mode)
			root.expect(livePath, "", status)
			root.expect(replayPath, allLetters, http.StatusBadGateway, "sidecar.remote: "+string(mode))
		})
	}
}

func TestASilentEdgeDelaysNoOtherPage(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		root, _, uplink := startShop(t, fleet.Manage)
		uplink.dead.Store(true)
		began := time.Now()
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() { root.expect(livePath, "", http.StatusBadGateway, "edge shop is offline") })
		}
		synctest.Wait()
		root.expect(api+"edge?id=shop", "", http.StatusOK, `"config_label":"own file"`)
		root.expect(api+"overview", "", http.StatusOK)
		others := time.Since(began)
		calls.Wait()
		if others > 0 || time.Since(began) == 0 {
			t.Errorf("the other pages have waited for %s, and the edge's for %s", others, time.Since(began))
		}
	})
}

func TestRolloutsAreListedWithoutTheirFiles(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		root, _, _ := startShop(t, fleet.Manage)
		for _, text := range []string{"log: {level: info}", "sidecar: {upstreams: {absent: {rate: 1MiB}}}"} {
			_, err := root.node.Broker().Edges().Manager().Start(t.Context(), fleet.Rollout{Edges: []string{"*"}, Text: text})
			must(t, err)
			time.Sleep(2 * time.Minute)
		}
		list := get[console.Page[console.Rollout]](root, "rollouts").Items
		if len(list) != 2 || list[0].State != "stopped" || !strings.Contains(list[0].Stop.Cause, "absent") || list[1].Counts != "1 done" || list[1].Text != "" {
			t.Errorf("roll-outs %+v", list)
		}
	})
}
