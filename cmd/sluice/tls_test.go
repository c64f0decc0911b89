package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// listenAndClose returns the address of a server that closes each connection, after a TLS handshake if config is set.
func listenAndClose(t *testing.T, config *tls.Config) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); serving.Wait() })
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if config != nil {
				_ = tls.Server(conn, config).Handshake()
			}
			_ = conn.Close()
		}
	})
	return listener.Addr().String()
}

func TestTLSFlags(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	cert, key := fixture.Certificate(t)
	s := startSidecar(t, "sidecar.inputs.rocketmq.tls={cert: "+cert+", key: "+key+"}")
	s.line("send t x --tls-ca "+cert).want(t, exitOK, "SEND_OK")
	s.line("consume t -g g --from first --count 1 --tls-ca "+cert).want(t, exitOK, "x")
	s.line("bench send t --count 1 --tls-insecure").want(t, exitOK, "1 messages")
	s.line("send t x --tls").want(t, exitFailure, "--tls-ca")
	s.line("consume t -g g --tls").want(t, exitFailure, "--tls-ca")
	s.line("topic list --tls-server-name other --tls-ca "+cert).want(t, exitFailure, "--tls-server-name")
	s.line("topic list --tls-ca "+key).want(t, exitUsage, "no certificate")
	s.line("topic list --tls-key "+key).want(t, exitUsage, "needs --tls-cert")
	text, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "ca.pem")
	for _, saved := range fixture.WindowsEncodings("  " + strings.ReplaceAll(string(text), "\n", "\n  ")) {
		fixture.WriteFile(t, file, saved)
		s.line("topic list --tls-ca "+file).want(t, exitOK, "t")
	}
	other, _ := fixture.Certificate(t)
	otherText, err := os.ReadFile(other)
	if err != nil {
		t.Fatal(err)
	}
	fixture.WriteFile(t, file, string(text[:100])+"\n"+string(otherText))
	s.line("topic list --tls-ca "+file).want(t, exitFailure, "line 1 of "+file)
}

func TestAUnixSocketNeedsNoTLS(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	cert, key := fixture.Certificate(t)
	socket := filepath.Join(t.TempDir(), "s")
	s := startSidecar(t, "sidecar.inputs.rocketmq.tls={cert: "+cert+", key: "+key+", required: true}", "sidecar.inputs.rocketmq.unix.path="+socket)
	call(t, nil, "send", "t", "x", "-n", "unix:"+socket).want(t, exitOK, "SEND_OK")
	call(t, nil, "topic", "list", "-n", s.addr).want(t, exitFailure, "requires TLS")
}

// startNamedCore starts a core that advertises localhost, and returns its configuration file and its addresses.
func startNamedCore(t *testing.T, tlsKeys string) (file, namesrv, broker string) {
	t.Helper()
	dir, namesrv, broker := t.TempDir(), harness.FreeAddr(t), harness.FreeAddr(t)
	file = filepath.Join(dir, "core.yaml")
	fixture.WriteFile(t, file, fmt.Sprintf(`{roles: [namesrv, broker], data: %q, namesrv: {listen: %[2]q, tls: %[5]s},
  broker: {listen: %[3]q, advertise: %[4]q, namesrv: [%[2]q], tls: %[5]s, vip_channel: false, store: {segment: 16MiB}}}`,
		filepath.Join(dir, "data"), namesrv, broker, strings.Replace(broker, "127.0.0.1", "localhost", 1), tlsKeys))
	nodetest.StartWith(t, node.Options{Loader: configs.Loader{File: file}}).Log.Wait(t, "broker registered")
	return file, namesrv, broker
}

func TestRoutesHaveTheHostThatTheCertificateLists(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for host, template := range map[string]x509.Certificate{
		"localhost": {DNSNames: []string{"localhost"}}, "127.0.0.1": {IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}},
	} {
		own := fixture.Issue(t, nil, template)
		file, namesrv, broker := startNamedCore(t, fmt.Sprintf("{cert: %q, key: %q, required: true}", own.Cert, own.Key))
		run := func(line string) result { return call(t, nil, strings.Fields(line+" --timeout 1m")...) }
		remote := " -n " + strings.Replace(namesrv, "127.0.0.1", host, 1) + " --tls-ca " + own.Cert
		run("cluster list -c "+file).want(t, exitOK, host+":")
		run("send t hello"+remote).want(t, exitOK, "SEND_OK")
		run("consume t -g g --from first --count 1"+remote).want(t, exitOK, "hello")
		id := message.OffsetID(netip.MustParseAddrPort(broker), 0)
		run("query --id "+id+remote).want(t, exitOK, "hello")
	}
}

func TestTLSMismatchNamesTheFlag(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	cert, key := fixture.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	presented := make(chan struct{}, 1)
	secure := listenAndClose(t, &tls.Config{
		Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert,
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) > 0 && len(presented) == 0 {
				presented <- struct{}{}
			}
			return nil
		},
	})
	plain := startSidecar(t).addr
	for _, line := range []string{"topic list -n ", "send t x -n ", "consume t -g g -n ", "bench pull t --timeout 1m --broker "} {
		call(t, nil, strings.Fields(line+secure)...).want(t, exitFailure, "requires TLS")
		call(t, nil, strings.Fields(line+plain+" --tls")...).want(t, exitFailure, "does not use TLS")
	}
	call(t, nil, "topic", "list", "-n", secure, "--tls-ca", cert).want(t, exitFailure, "--tls-cert")
	call(t, nil, "topic", "list", "-n", secure, "--tls-ca", cert, "--tls-cert", cert, "--tls-key", key)
	if len(presented) == 0 {
		t.Error("the server saw no client certificate")
	}
}
