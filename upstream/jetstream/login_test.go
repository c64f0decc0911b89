package jetstream

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestHostsOf(t *testing.T) {
	if got, want := hostsOf("nats://u:p@a:1, b,wss://[::1]:443/path"), []string{"a", "b", "::1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRejectedLoginsSlowDown(t *testing.T) {
	fixture.Slow(t)
	for name, tt := range map[string]struct {
		clientAuth tls.ClientAuthType
		isCause    func(error) bool
		period     time.Duration
		bytes      int64
	}{
		"password":           {tls.NoClientCert, func(err error) bool { return errors.Is(err, nats.ErrAuthorization) }, 24 * time.Hour, 500_000},
		"client certificate": {tls.RequireAnyClientCert, link.IsCertificateError, time.Hour, 200_000},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				pair, err := tls.LoadX509KeyPair(fixture.LastingCertificate(t, 48*time.Hour))
				if err != nil {
					t.Fatal(err)
				}
				roots := x509.NewCertPool()
				roots.AddCert(pair.Leaf)
				hub := natstest.Start(t, memnet.New(), &server.Options{
					Username: "edge", Password: "new", NoSystemAccount: true,
					TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tt.clientAuth},
				})
				s, err := New(Options{
					URL: hub.URL(), Network: hub.Network(), User: "edge", Password: "old", TLS: &tls.Config{RootCAs: roots}, ReconnectWait: 5 * time.Second,
				})
				if err != nil {
					t.Fatal(err)
				}
				forwardtest.Run(t, s)
				for range tt.period / time.Minute {
					time.Sleep(time.Minute)
					_, ofDownlink := s.Dial(t.Context())
					if ofUpstream := s.Verify(t.Context(), ""); !tt.isCause(ofUpstream) || !tt.isCause(ofDownlink) {
						t.Fatalf("at %s: %v; %v", time.Now(), ofUpstream, ofDownlink)
					}
				}
				if t.Log(s.link.Bytes(), "bytes"); s.link.Bytes() > tt.bytes {
					t.Errorf("%s took %d bytes", tt.period, s.link.Bytes())
				}
			})
		})
	}
}
