package controller

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// runReplicas connects groups of two replicas to all hosts. The returned function stops them.
func (b *testbed) runReplicas(groups int) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	var addresses []string
	for _, h := range b.hosts {
		addresses = append(addresses, h.options.Listen)
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		raw, err := b.network.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return wire.Security{}.ClientStream(raw)
	}
	for i := range 2 * groups {
		report := election.Report{Group: fmt.Sprint(i / 2), Member: election.Member{Copy: election.Copy{ID: int64(i % 2), Store: fmt.Sprint(i)}}, Incarnation: "run"}
		client := election.NewClient(election.ClientOptions{Controllers: addresses, Dial: dial, Report: func() election.Report { return report }})
		running.Go(func() { client.Run(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (h *host) electedGroups() (n int) {
	for _, g := range h.Status().Groups {
		if g.Term > 0 {
			n++
		}
	}
	return n
}

func TestEveryVoterServesReplicasAndOnlyTheLeaderElects(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		defer b.runReplicas(1)()
		_, followers := b.roles()
		b.await("election", 10*time.Second, func() bool { return followers[0].electedGroups() == 1 })
		if err := followers[0].Elector().Elect(b.t.Context(), "0", 1); !errors.Is(err, election.ErrNotLeader) {
			b.t.Errorf("a follower's Elect returned %v", err)
		}
	})
}

func TestAllReplicasGetInDespiteSilentConnections(t *testing.T) {
	fixture.Slow(t)
	simulate(t, 1, func(b *testbed) {
		h := b.hosts[0]
		h.start()
		var silent net.Conn
		for range maxHandshakes {
			var err error
			silent, err = b.network.Dial(b.t.Context(), h.Addr())
			b.must(err)
		}
		defer b.runReplicas(1500)()
		time.Sleep(defaultTimeout / 2)
		if n := len(h.Status().Groups); n != 0 {
			b.t.Errorf("%d groups got past the limit of handshakes", n)
		}
		if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			b.t.Errorf("a silent connection ended with %v", err)
		}
		time.Sleep(time.Second)
		if n := h.electedGroups(); n != 1500 {
			b.t.Errorf("%d groups have a master", n)
		}
	})
}

func TestVoterWithAnotherSecretIsExcluded(t *testing.T) {
	fixture.Slow(t)
	simulate(t, 3, func(b *testbed) {
		for _, h := range b.hosts {
			h.options.Secrets = [][]byte{[]byte("right")}
		}
		b.startAll()
		b.must(b.hosts[0].Init(b.t.Context()))
		c := b.hosts[2]
		c.stop()
		c.options.Secrets = [][]byte{[]byte("wrong")}
		c.start()
		b.put("g")
		time.Sleep(10 * time.Second)
		s := c.Status()
		if c.table.Get("g").Version != 0 || !strings.Contains(s.Problem, "no quorum") || !strings.Contains(s.Voters[0].Problem, "access.peer_secret_file") {
			b.t.Errorf("%+v", s)
		}
		if n := strings.Count(b.log.String(), "rejected a connection"); n < 1 || n > 3 {
			b.t.Errorf("%d rejections were logged", n)
		}
	})
}

func TestPeerPortRejectsBadRequests(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		ctx := b.t.Context()
		a, target := b.hosts[0], b.hosts[1]
		for want, r := range map[string]request{
			"unknown operation":       {Operation: "dance"},
			"takes no part":           {Operation: opRaft, Store: target.self.Store, Cluster: "other"},
			"does not have the state": {Operation: opRaft, Store: "other", Cluster: a.clusterID()},
			"another cluster":         {Operation: opAdmit, Store: target.self.Store, Cluster: "other"},
		} {
			_, err := a.call(ctx, target.Addr(), r)
			wantError(b.t, err, want)
		}

		conn, err := a.dial(ctx, target.Addr())
		b.must(err)
		b.must(writeMessage(conn, request{Version: protocolVersion + 1, Operation: opDescribe}))
		if got, err := readMessage[response](conn); err != nil || !strings.Contains(got.Error, "versions differ") {
			b.t.Errorf("another version got %+v, %v", got, err)
		}

		remote, err := b.network.DialFrom(ctx, netip.MustParseAddr("192.0.2.1"), target.Addr())
		b.must(err)
		_, err = wire.Security{}.ClientStream(remote)
		b.must(err)
		b.await("rejection", time.Second, func() bool { return strings.Contains(b.log.String(), "off loopback") })
	})
}

func TestRoutes(t *testing.T) {
	simulate(t, 3, func(b *testbed) {
		b.startAll()
		mux := http.NewServeMux()
		b.hosts[0].Mount(mux)
		want := func(method, target string, code int, part string) {
			b.t.Helper()
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(method, target, nil))
			if w.Code != code || !json.Valid(w.Body.Bytes()) || !strings.Contains(w.Body.String(), part) {
				b.t.Errorf("%s %s: %d %s", method, target, w.Code, w.Body)
			}
		}
		want("GET", StatusRoute, http.StatusOK, `"state":"uninitialized"`)
		want("POST", InitRoute, http.StatusOK, `"leader_admin":`)
		want("POST", InitRoute, http.StatusConflict, "exists already")
		b.hosts[2].wipe()
		want("POST", ReplaceRoute+"?id=c&address=127.0.0.1:9003", http.StatusOK, `"voters":`)
	})
}

func TestOpenRejectsBadOptions(t *testing.T) {
	a, other := Peer{"a", "127.0.0.1:1"}, Peer{"b", "127.0.0.1:2"}
	for want, o := range map[string]Options{
		"controller.id":                {},
		"state directory":              {ID: "a"},
		"at least 50ms":                {ID: "a", Dir: t.TempDir(), Timeout: time.Millisecond},
		"no address for this":          {ID: "a", Dir: t.TempDir(), Peers: []Peer{other}},
		`"b=host" is not id=host:port`: {ID: "a", Dir: t.TempDir(), Peers: []Peer{a, {"b", "host"}}},
		"repeats":                      {ID: "a", Dir: t.TempDir(), Peers: []Peer{a, {"b", a.Address}}},
		"the limit is":                 {ID: "a", Dir: t.TempDir(), Peers: make([]Peer, maxVoters+1)},
	} {
		_, err := Open(o)
		wantError(t, err, want)
	}
}

// FuzzRequest gives a request to a controller without state, which then must start from what it has stored.
func FuzzRequest(f *testing.F) {
	for _, r := range []request{
		{Operation: opDescribe},
		{Operation: opRaft},
		{Operation: opReplace, Voter: Peer{"a", ""}},
		{Operation: opAdmit, Cluster: "x"},
		{Operation: opAdmit, Cluster: "x", Founders: configuration{{ID: "b"}, {ID: "b"}}},
		{Operation: opAdmit, Cluster: "x", Founders: configuration{{ID: "b", Store: "s", Address: "127.0.0.1:9002"}}},
	} {
		var frame bytes.Buffer
		if err := writeMessage(&frame, r); err != nil {
			f.Fatal(err)
		}
		f.Add(frame.Bytes())
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		_, _ = readMessage[response](bytes.NewReader(frame))
		r, err := readMessage[request](bytes.NewReader(frame))
		if err != nil {
			return
		}
		simulate(t, 2, func(b *testbed) {
			h := b.hosts[0]
			h.start()
			r.Store = h.self.Store
			admitted := h.execute(b.t.Context(), r) == nil && r.Operation == opAdmit
			h.stop()
			h.start()
			time.Sleep(time.Second)
			if s := h.Status(); admitted == (s.State == Uninitialized) {
				b.t.Errorf("after %+v: %+v", r, s)
			}
		})
	})
}
