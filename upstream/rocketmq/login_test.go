package rocketmq

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

func TestLoginRemarks(t *testing.T) {
	for remark, want := range map[string]bool{
		"User:edge is disabled.":  true,
		"User:edge is not found.": true,
		"check signature failed.": true,
		"org.apache.rocketmq.acl.common.AclException: Check signature failed for accessKey=edge": true,
		"User:edge has no permission to access Topic:orders from 10.0.0.1":                       false,
		"topic[orders] is not writable (perm 4)":                                                 false,
	} {
		if rejectsLogin(protocol.NewResponse(protocol.NoPermission, remark, nil, nil)) != want {
			t.Errorf("%q counts as a rejected login: %t", remark, !want)
		}
	}
}

// rejectingCluster returns the options for a cluster with TLS whose name server accepts everything, as Apache's
// does, and whose broker rejects everything. It counts the handshakes that resume no session.
func rejectingCluster(t *testing.T, fullHandshakes *atomic.Int64) Options {
	pair, err := tls.LoadX509KeyPair(fixture.LastingCertificate(t, 48*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	network, roots := memnet.New(), x509.NewCertPool()
	roots.AddCert(pair.Leaf)
	serve := func(respond func() (*protocol.Command, error), codes ...protocol.RequestCode) string {
		table := remoting.Table{}
		for _, code := range codes {
			table[code] = remoting.Route{Handler: func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) { return respond() }}
		}
		config := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { fullHandshakes.Add(1); return &pair, nil }}
		server, err := remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Network: network, TLS: config}, table)
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Run(t.Context()) })
		t.Cleanup(serving.Wait)
		return server.Addr().String()
	}
	broker := serve(func() (*protocol.Command, error) {
		return nil, protocol.Errorf(protocol.NoPermission, "check signature failed.")
	}, protocol.Heartbeat, protocol.GetMaxOffset, protocol.OpenLanding)
	route := `{"brokerDatas":[{"brokerName":"a","brokerAddrs":{"0":"` + broker + `"}}],` +
		`"queueDatas":[{"brokerName":"a","perm":6,"readQueueNums":1,"writeQueueNums":1}]}`
	names := serve(func() (*protocol.Command, error) {
		return protocol.NewResponse(protocol.Success, "", nil, []byte(route)), nil
	}, protocol.GetRouteInfoByTopic)
	return Options{NameServers: []string{names}, Network: network, TLS: &tls.Config{RootCAs: roots}}
}

func TestADayOfRejectedLogins(t *testing.T) {
	fixture.Slow(t)
	for name, attempt := range map[string]func(*testing.T, *Driver) error{
		"idle": func(t *testing.T, s *Driver) error { return s.Verify(t.Context(), "orders") },
		"backlog": func(t *testing.T, s *Driver) error {
			if time.Now().Unix()%120 == 0 { // a forwarder's recovery step
				s.Reset(forward.Resolve)
			}
			return s.Start(t.Context(), orders(0, spooled(0, 10))).Wait().Err
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				var fullHandshakes atomic.Int64
				s, err := New(rejectingCluster(t, &fullHandshakes))
				if err != nil {
					t.Fatal(err)
				}
				running(t, s)
				for range 24 * time.Hour / (15 * time.Second) {
					if err := attempt(t, s); err == nil || !strings.Contains(err.Error(), "check signature failed") {
						t.Fatalf("at %s: %v", time.Now(), err)
					}
					time.Sleep(15 * time.Second)
				}
				if t.Log(s.link.Bytes(), "bytes"); s.link.Bytes() > 500_000 || fullHandshakes.Load() > 4 {
					t.Errorf("a day took %d bytes and %d full handshakes", s.link.Bytes(), fullHandshakes.Load())
				}
			})
		})
	}
}
