package node_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// dated returns a template that is valid between two times from now.
func dated(name string, from, to time.Duration) x509.Certificate {
	return x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(to), IPAddresses: loopbackIP}
}

const year = 365 * 24 * time.Hour

func reloadNode(t *testing.T, n *nodetest.Node) {
	t.Helper()
	_, err := n.Reload(t.Context())
	must(t, err)
}

func TestAnInvalidCertificateWaitsWhileTheCurrentOneIsValid(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network, ca := memnet.New(), newAuthority(t, "ca")
		files := fixture.Issue(t, ca, dated("first", -time.Hour, year))
		n := nodetest.Start(t, network, t.TempDir(), "roles=namesrv", "namesrv.tls="+tlsKeys(files))
		replace := func(template x509.Certificate, issuers ...string) {
			next := fixture.Issue(t, ca, template)
			joinFiles(t, files.Cert, append([]string{next.Cert}, issuers...)...)
			joinFiles(t, files.Key, next.Key)
			reloadNode(t, n)
		}
		expect := func(after time.Duration, name, code, reason string) {
			t.Helper()
			expectProblems(t, n, after, code, reason)
			if got, err := handshake(t, network, namesrvAddr, presenting(t, nil)); err != nil || got.Subject.CommonName != name {
				t.Fatalf("the listener does not present %q: %v", name, err)
			}
		}
		replace(dated("expired", -year, -time.Hour))
		expect(0, "first", "certificate-not-adopted", "expired at")
		replace(dated("issuer expired", -time.Hour, year), fixture.Issue(t, nil, dated("issuer", -year, -time.Hour)).Cert)
		expect(0, "first", "certificate-not-adopted", "CN=issuer")
		replace(dated("early", time.Hour, 3*time.Hour))
		expect(0, "first", "certificate-not-adopted", "is not valid before")
		expect(time.Hour, "early", "", "")
		expect(2*time.Hour, "early", "certificate-invalid", "expired at")
		replace(dated("clock is behind", time.Hour, year))
		expect(0, "clock is behind", "certificate-invalid", "is not valid before")
		replace(dated("last", -time.Hour, year))
		expect(0, "last", "", "")
	})
}

func TestClientCAFollowsItsFile(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network, file := memnet.New(), filepath.Join(t.TempDir(), "ca.pem")
		expired, old, next := fixture.Issue(t, nil, dated("expired", -year, -time.Hour)), fixture.Issue(t, nil, dated("old", -year, time.Hour)), newAuthority(t, "next")
		joinFiles(t, file, expired.Cert, old.Cert, next.Cert)
		n := nodetest.Start(t, network, t.TempDir(), "roles=namesrv", "namesrv.tls="+tlsKeys(*newAuthority(t, "own"), "client_ca: "+file))
		expectAccepted := func(from *fixture.Issued, want bool) {
			t.Helper()
			if _, err := handshake(t, network, namesrvAddr, presenting(t, new(fixture.Issue(t, from, x509.Certificate{})))); (err == nil) != want {
				t.Fatalf("accepted is not %v: %v", want, err)
			}
		}
		expectProblems(t, n, 0, "", "") // nobody needs the first two
		expectAccepted(&old, true)
		expectProblems(t, n, 0, "certificate-expiring", "CN=old")

		joinFiles(t, file, next.Cert)
		reloadNode(t, n)
		expectAccepted(&old, false)
		expectProblems(t, n, 0, "", "")
		for code, from := range map[string][]string{"certificate-not-adopted": {expired.Cert}, "certificate-unreadable": nil} {
			joinFiles(t, file, next.Cert)
			reloadNode(t, n)
			joinFiles(t, file, from...)
			reloadNode(t, n)
			expectAccepted(next, true)
			expectProblems(t, n, 0, code, file)
		}
	})
}

func TestAnUpstreamsFilesShowInStatusWhileTheyAreConfigured(t *testing.T) {
	fixture.Slow(t)
	for _, expiring := range []string{"ca", "client"} {
		fixture.Bubble(t, func(t *testing.T) {
			ends := map[string]time.Duration{"ca": year, "client": year, expiring: time.Hour}
			network, ca := memnet.New(), fixture.Issue(t, nil, dated("ca", -year, ends["ca"]))
			section := tlsKeys(fixture.Issue(t, &ca, dated("core", -year, year)))
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", "namesrv.tls="+section, "broker.tls="+section)
			o := nodetest.Options(network, t.TempDir(), "roles=sidecar")
			o.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
			configure := func(tls string) {
				fixture.WriteFile(t, o.Loader.File, "sidecar.upstreams.core: {kind: rocketmq, namesrv: ["+namesrvAddr+"], tls: "+tls+"}")
			}
			configure(tlsKeys(fixture.Issue(t, &ca, dated("client", -year, ends["client"])), "enabled: true", "ca: "+ca.Cert))
			edge := nodetest.StartWith(t, o)
			expectProblems(t, edge, time.Minute, "certificate-expiring", "CN="+expiring)
			configure("{enabled: false}")
			reloadNode(t, edge)
			expectProblems(t, edge, time.Minute, "", "")
		})
	}
}

func TestASidecarWithAWrongClockSpools(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, ca := memnet.New(), fixture.Issue(t, nil, dated("ca", time.Hour, year))
		files := fixture.Issue(t, &ca, dated("host", time.Hour, year))
		section := tlsKeys(files, "client_ca: "+ca.Cert)
		core := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", "namesrv.tls="+section, "broker.tls="+section)
		edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar", "sidecar.inputs.rocketmq.tls="+section,
			upstreamKey+"tls="+tlsKeys(fixture.Issue(t, &ca, dated("edge", time.Hour, year)), "enabled: true", "ca: "+ca.Cert))
		post(t, network, edge, "early")
		awaitReason(t, edge, "CN=edge")
		expectProblems(t, edge, 2*time.Hour, "", "")
		awaitBodies(t, connect(t, client.Options{Network: node.ContactOf(core.Config()).TLS.Network(network)}), "demo", "early")
	})
}
