//go:build interop

package interop

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func (k *kafkaCluster) testClientCertificate(t *testing.T) {
	k.allowTransactions(t, "CN=device")
	k.Allow(t, "CN=device", "write", "topic", "mutual")
	e := k.startEdge(t, "mutual", fmt.Sprintf("%s, tls: {ca: %q}", k.mutual, k.ca.Cert))
	e.send(t, 50)
	e.awaitProblem(t, "certificate")
	issued := fixture.Issue(t, &k.ca, x509.Certificate{Subject: pkix.Name{CommonName: "device"}})
	e.reload(t, "tls: {", fmt.Sprintf("tls: {cert: %q, key: %q, ", issued.Cert, issued.Key))
	e.checkExactlyOnce(t, k.Client)
}

// Each mechanism also works after the broker has ended the session of its first login.
func (k *kafkaCluster) testSASL(t *testing.T) {
	var edges []*kafkaEdge
	for _, mechanism := range []string{"auto", "plain", "scram-sha-256", "scram-sha-512"} {
		e := k.startEdge(t, "data-"+mechanism, k.secure+login("edge")+", sasl: "+mechanism)
		e.send(t, 50)
		e.drained(t)
		edges = append(edges, e)
	}
	time.Sleep(kafkaSession)
	for _, e := range edges {
		e.send(t, 50)
		e.checkExactlyOnce(t, k.Client)
	}
}

func (k *kafkaCluster) testWrongPassword(t *testing.T) {
	e := k.startEdge(t, "data-password", k.secure+", user: edge, password: mistyped")
	e.awaitProblem(t, "authentication") // without any message
	e.awaitProblem(t, "scram-sha-512, scram-sha-256, plain")
	e.send(t, 50)
	if report := e.awaitProblem(t, "authentication"); strings.Contains(fmt.Sprint(report, tail(e.process)), "mistyped") {
		t.Error("the status or the log shows the password")
	}
	e.reload(t, "mistyped", fmt.Sprintf("%q", kafkaPassword))
	e.checkExactlyOnce(t, k.Client)
}

// reload replaces a text in the sidecar's configuration, and has the sidecar apply it.
func (e *kafkaEdge) reload(t *testing.T, old, replacement string) {
	t.Helper()
	config := e.process.cmd.Args[len(e.process.cmd.Args)-1]
	fixture.WriteFile(t, config, strings.Replace(readText(t, config), old, replacement, 1))
	if err := e.process.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
}

// A user who may only write the topic delivers at least once, and the status has each duplicate.
func (k *kafkaCluster) testWriteOnly(t *testing.T) {
	k.CreateUser(t, "writer", kafkaPassword)
	k.Allow(t, "writer", "write", "topic", "write-only")
	e := k.startEdge(t, "write-only", k.relayed+login("writer"))
	stop := e.load(t)
	defer stop()
	e.await(t, "the notice", atLeastOnce)
	k.Await(t, e.topic, 1)
	for _, response := range []bool{false, true} {
		k.relay.catch(t, kafkaProduce, response)().cut()
	}
	held := k.relay.catch(t, kafkaProduce, true)()
	e.process.kill()
	held.cut()
	e.restart(t)
	stop()
	if e.checkAtLeastOnce(t, k.Client) == 0 {
		t.Error("no duplicate, although the sidecar was killed before a response")
	}
	e.await(t, "the notice", atLeastOnce)
}
