package jetstream

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"

	natsjs "github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// startSecured starts a server with the stream EDGE, and returns the options of a user with the given
// rights. Connections without a login may do anything.
func startSecured(t *testing.T, publish, subscribe []string) (*jetStreamServer, Options) {
	rights := &server.Permissions{Publish: &server.SubjectPermission{Allow: publish}, Subscribe: &server.SubjectPermission{Allow: subscribe}}
	j := &jetStreamServer{natstest.Start(t, memnet.New(), &server.Options{
		JetStream: true, NoAuthUser: "admin",
		Users: []*server.User{{Username: "admin", Password: "a"}, {Username: "edge", Password: "e", Permissions: rights}},
	}), t}
	j.update(edgeStream())
	return j, Options{URL: j.URL(), Network: j.Network(), Stream: "EDGE", User: "edge", Password: "e"}
}

func TestNATSDeniedSubjectFailsAloneAndAtOnce(t *testing.T) {
	for _, atomic := range []bool{false, true} {
		natstest.Bubble(t, func(t *testing.T) {
			j, o := startSecured(t, []string{"sluice.orders", "$JS.API.STREAM.INFO.EDGE"}, []string{"_INBOX.>"})
			config := edgeStream()
			config.AllowAtomicPublish, o.Create = atomic, &StreamOptions{} // without the right to create
			j.update(config)
			s, _ := startSender(t, j, o, nil)
			c, began := s.conn.Load(), time.Now()
			for range 2 {
				n, err := forwardtest.Send(t.Context(), s, forward.Batch{Source: forward.Source{Topic: "denied"}, Messages: spooled(0, 500)})
				if n != 0 || !errors.Is(err, nats.ErrPermissionViolation) || !errors.Is(err, forward.ErrUnavailable) {
					t.Errorf("accepted %d: %v", n, err)
				}
			}
			if sendAll(t, s, spooled(0, 3)); s.conn.Load() != c || time.Since(began) >= time.Second {
				t.Errorf("took %s; same connection: %v", time.Since(began), s.conn.Load() == c)
			}
		})
	}
}

func TestNATSInboxPrefix(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, o := startSecured(t, []string{"sluice.>"}, []string{"_IN.edge.>"})
		s := must(New(o))
		running(t, s)
		time.Sleep(100 * time.Millisecond)
		if _, err := forwardtest.Send(t.Context(), s, orders(0, spooled(0, 1))); err == nil || !strings.Contains(err.Error(), "inbox_prefix") {
			t.Errorf("with the default prefix: %v", err)
		}
		o.InboxPrefix = "_IN.edge"
		s, _ = startSender(t, j, o, nil)
		sendAll(t, s, spooled(0, 3))
		nc := must(s.Dial(t.Context()))
		defer nc.Close()
		if inbox := nc.NewInbox(); !strings.HasPrefix(inbox, "_IN.edge.") {
			t.Errorf("a dialled connection has inbox %s", inbox)
		}
	})
}

func TestNATSPublishOnlyUserLeavesOneMessageInAWrongStream(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, o := startSecured(t, []string{"sluice.>"}, []string{"_INBOX.>"})
		o.Stream = "MEANT"
		s, _ := startSender(t, j, o, nil)
		for i := range 3 {
			if n, err := forwardtest.Send(t.Context(), s, orders(0, spooled(i, 10))); n != 0 || !errors.Is(err, ErrNoStream) {
				t.Errorf("accepted %d: %v", n, err)
			}
		}
		if got := j.bodies("EDGE"); len(got) != 1 {
			t.Errorf("the wrong stream has %v", got)
		}
	})
}

func TestNATSRepublishedMessagesReachTheNextStream(t *testing.T) {
	fixture.Slow(t)
	for _, publish := range []string{">", "sluice.>"} {
		for _, atomic := range []bool{false, true} {
			natstest.Bubble(t, func(t *testing.T) {
				j, o := startSecured(t, []string{publish}, []string{"_INBOX.>"})
				j.update(natsjs.StreamConfig{Name: "COPY", Subjects: []string{"copy.>"}})
				config := edgeStream()
				config.AllowAtomicPublish, config.RePublish = atomic, &natsjs.RePublish{Source: "sluice.>", Destination: "copy.>"}
				j.update(config)
				s, _ := startSender(t, j, o, nil)
				ms := spooled(0, 5)
				sendAll(t, s, ms)
				time.Sleep(time.Second)
				if got := j.bodies("COPY"); !slices.Equal(got, bodies(ms)) {
					t.Errorf("rights %s, atomic %v: the copy has %v", publish, atomic, got)
				}
			})
		}
	}
}

func TestNATSDomain(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := &jetStreamServer{natstest.Start(t, memnet.New(), &server.Options{JetStream: true, JetStreamDomain: "hub"}), t}
		s := toNATS(t, j, Options{Stream: "EDGE", Domain: "hub", Create: &StreamOptions{}})
		sendAll(t, s, spooled(0, 3))
		if n, _ := s.Ledger().Note(forward.Source{Topic: "orders"}); len(forward.DecodePosition(n.Stream).Marks) != 1 {
			t.Errorf("position %+v", forward.DecodePosition(n.Stream))
		}
		s = toNATS(t, j, Options{Stream: "EDGE", Domain: "far"})
		if n, err := forwardtest.Send(t.Context(), s, orders(0, spooled(3, 6))); n != 0 || !errors.Is(err, ErrNoStream) {
			t.Errorf("another domain: accepted %d: %v", n, err)
		}
	})
}

func TestNATSLogsInWithAnNkeySeed(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		user := must(nkeys.CreateUser())
		j := natstest.Start(t, memnet.New(), &server.Options{Nkeys: []*server.NkeyUser{{Nkey: must(user.PublicKey())}}})
		s := must(New(Options{URL: j.URL(), Network: j.Network(), CredentialsFile: filepath.Join(t.TempDir(), "edge.nk")}))
		writeCredentials(t, s, string(must(user.Seed()))+"\n")
		if err := s.Probe(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestNATSTLSFirst(t *testing.T) {
	issuer := httptest.NewUnstartedServer(nil) // has a certificate for 127.0.0.1
	issuer.StartTLS()
	defer issuer.Close()
	client := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	client.RootCAs.AddCert(issuer.Certificate())
	j := natstest.Start(t, nil, &server.Options{
		JetStream: true, TLSHandshakeFirst: true, TLSTimeout: 60,
		TLSConfig: &tls.Config{Certificates: issuer.TLS.Certificates, MinVersion: tls.VersionTLS12},
	})
	s := toNATS(t, &jetStreamServer{j, t}, Options{Stream: "EDGE", Create: &StreamOptions{}, TLS: client, TLSFirst: true})
	sendAll(t, s, spooled(0, 3))
}

func TestNATSHandshakeGetsTheTimeout(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := &jetStreamServer{natstest.Start(t, memnet.New(), &server.Options{}), t}
		network := newFaultyNetwork(t, j)
		network.rate = 40 // the CONNECT line takes about 5 s
		for timeout, works := range map[time.Duration]bool{time.Second: false, 30 * time.Second: true} {
			if err := must(New(Options{URL: j.URL(), Network: network, AckTimeout: timeout})).Probe(context.Background()); (err == nil) != works {
				t.Errorf("timeout %s: %v", timeout, err)
			}
		}
	})
}

func TestDiscoveredServersKeepTheLoginAndCertificateName(t *testing.T) {
	got := natsServer{url: "tls://edge:p%40ss@hub.test:4222"}.peers([]string{"tls://127.0.0.2:4222", "tls://b.test:4222"})
	want := []natsServer{{"tls://edge:p%40ss@127.0.0.2:4222", "hub.test"}, {"tls://edge:p%40ss@b.test:4222", ""}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if next := got[0].peers([]string{"tls://127.0.0.3:4222"}); next[0] != (natsServer{"tls://edge:p%40ss@127.0.0.3:4222", "hub.test"}) {
		t.Errorf("through a discovered server: %v", next)
	}
}

func TestNATSDestination(t *testing.T) {
	destination := func(o Options) string { return must(New(o)).Destination() }
	want := destination(Options{URL: "nats://a:4222,nats://b:4222", Stream: "EDGE"})
	if got := destination(Options{URL: "tls://edge:secret@b:4222, nats://a:4222", Stream: "EDGE", MaxPending: 1}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := destination(Options{URL: "nats://a:4222,nats://b:4222", Stream: "EDGE", Domain: "hub"}); got == want {
		t.Errorf("the domain is not part of %q", got)
	}
}
