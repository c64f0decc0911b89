//go:build interop

package interop

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestApacheClientsTakeACredentialsFile(t *testing.T) {
	t.Parallel()
	isolated(t, takeACredentialsFile)
}

// remoteAddress returns an address of this network namespace at which clients appear to come from another host.
func remoteAddress(t *testing.T) string {
	const server, clients = "192.0.2.1", "192.0.2.2"
	for _, command := range []string{
		"addr add " + server + " dev lo", "addr add " + clients + " dev lo", "route replace local " + server + " dev lo table local src " + clients,
	} {
		if out, err := exec.CommandContext(t.Context(), "ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", command, err, out)
		}
	}
	return server
}

func takeACredentialsFile(t *testing.T) {
	dir := t.TempDir()
	binary := program(t, sluice)
	var printed []byte
	run := func(args ...string) (err error) {
		cmd := exec.CommandContext(t.Context(), binary, append(args, "-c", "core.yaml")...)
		cmd.Dir = dir
		if printed, err = cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, printed)
		}
		return nil
	}
	fixture.Must(t, run("init", "--address", remoteAddress(t)+":9443"), run("authority", "rotate"))
	start(t, "secured-core", dir, nil, binary, "run", "-c", "core.yaml")
	fixture.Must(t, eventually(time.Minute, func(context.Context) error { return run("topic", "create", "orders") }))
	fixture.Must(t, run("user", "create", "app", "--send", "orders", "--consume", "orders", "--group", "app,app-go", "--out", "app.creds"))
	o, err := sdk.LoadCredentials(filepath.Join(dir, "app.creds"))
	fixture.Must(t, err)
	options := []string{"--namesrv", o.NameServers[0], "--topic", "orders", "--access-key", o.AccessKey, "--secret-key", o.SecretKey}
	settings := "JAVA_TOOL_OPTIONS=" + string(regexp.MustCompile(`-Dtls.*`).Find(printed))
	startJava := func(settings string, args ...string) *process {
		return start(t, "java-tls-"+args[0], dir, []string{settings}, slices.Concat([]string{program(t, java), "client540"}, args, options)...)
	}

	sent := go213.produce(t, append(options, "--tls", "true")...)
	consumer := startJava(settings, "consume", "--group", "app", "--expect", "1")
	if err := consumer.wait(3 * time.Minute); err != nil {
		t.Fatalf("%v\n%s", err, tail(consumer))
	}
	checkDelivered(t, sent, deliveries(t, consumer.lines()))
	consumer = go213.start(t, "consume", append(options, "--tls", "true", "--group", "app-go", "--expect", "1")...)
	if err := consumer.wait(3 * time.Minute); err != nil {
		t.Fatalf("%v\n%s", err, tail(consumer))
	}
	checkDelivered(t, sent, deliveries(t, consumer.lines()))
	if go213.start(t, "produce", options...).wait(time.Minute) == nil {
		t.Error("Go's client has sent in plain text, want a failure")
	}
	other, _ := fixture.Certificate(t)
	if startJava(settings+" -Dtls.client.trustCertPath="+other, "produce", "--count", "1").wait(time.Minute) == nil {
		t.Error("Java does not verify the server with the printed settings")
	}
}
