package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

const upstreamKey = "sidecar.upstreams.core."

// forwardOverTLS forwards a message with certificates on both sides of the connection.
func forwardOverTLS(t *testing.T, cert, key string) {
	t.Helper()
	network, pair := memnet.New(), fmt.Sprintf("cert: %q, key: %q", cert, key)
	n := nodetest.Start(t, network, t.TempDir(), "namesrv.tls={"+pair+"}", "broker.tls={"+pair+"}",
		fmt.Sprintf("%stls={enabled: true, ca: %q, %s}", upstreamKey, cert, pair))
	post(t, network, n, "hello")
	expectForwarded(t, network, namesrvAddr, "hello")
}

func TestTLSFromFiles(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		cert, key := fixture.Certificate(t)
		forwardOverTLS(t, cert, key)
	})
}

func TestTLSFromFilesSavedOnWindows(t *testing.T) {
	fixture.Slow(t)
	for _, encoding := range slices.Sorted(maps.Keys(fixture.WindowsEncodings(""))) {
		t.Run(encoding, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				cert, key := fixture.Certificate(t)
				for _, file := range []string{cert, key} {
					text, err := os.ReadFile(file)
					must(t, err)
					fixture.WriteFile(t, file, fixture.WindowsEncodings(string(text))[encoding])
				}
				forwardOverTLS(t, cert, key)
			})
		})
	}
}

func TestTLSRefusesWrongFiles(t *testing.T) {
	cert, key := fixture.Certificate(t)
	swapped := fmt.Sprintf("cert: %q, key: %q", key, cert)
	for _, tt := range []struct{ setting, want string }{
		{"namesrv.tls={" + swapped + "}", "cannot load the certificate " + key},
		{upstreamKey + "tls={enabled: true, " + swapped + "}", "cannot load the certificate " + key},
		{upstreamKey + "tls={enabled: true, ca: " + key + "}", key + " holds no certificate"},
		{upstreamKey + "tls={enabled: true, ca: " + cert + ".none}", "no such file"},
	} {
		_, err := node.Open(nodetest.Options(memnet.New(), t.TempDir(), "roles=namesrv,sidecar", tt.setting))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.setting, err, tt.want)
		}
	}
}

// The node is on real sockets, because the file watch is the subject.
func TestNewCertificateCountsFromTheNextConnection(t *testing.T) {
	fixture.Slow(t)
	cert, key := fixture.Certificate(t)
	n := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0", "namesrv.tls.cert="+cert, "namesrv.tls.key="+key)
	presented := func() *x509.Certificate {
		conn, err := tls.Dial("tcp", n.Addr(node.Namesrv), &tls.Config{InsecureSkipVerify: true})
		must(t, err)
		defer func() { _ = conn.Close() }()
		return conn.ConnectionState().PeerCertificates[0]
	}
	first := presented()
	nextCert, nextKey := fixture.Certificate(t)
	must(t, os.Rename(nextCert, cert))
	n.Log.Wait(t, "certificate not reloaded")
	if !presented().Equal(first) {
		t.Error("a certificate was used without its key")
	}
	must(t, os.Rename(nextKey, key))
	n.Log.Wait(t, "certificate reloaded")
	if presented().Equal(first) {
		t.Error("the old certificate is still in use")
	}
}
