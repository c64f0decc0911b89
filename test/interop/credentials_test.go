//go:build interop

package interop

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	sdk "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestApacheClientsTakeACredentialsFile(t *testing.T) {
	t.Parallel()
	dir, namesrv, binary := t.TempDir(), harness.FreeAddr(t), program(t, sluice)
	var printed []byte
	run := func(args ...string) (err error) {
		cmd := exec.CommandContext(t.Context(), binary, append(args, "-c", "core.yaml")...)
		cmd.Dir = dir
		if printed, err = cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, printed)
		}
		return nil
	}
	fixture.Must(t, run("init", "--address", harness.FreeAddr(t)), run("authority", "rotate"))
	start(t, "secured-core", dir, nil, binary, "run", "-c", "core.yaml",
		"--set", "namesrv.listen="+namesrv, "--set", "broker.namesrv="+namesrv, "--set", "broker.listen="+harness.FreeAddr(t))
	fixture.Must(t, eventually(time.Minute, func(context.Context) error { return run("topic", "create", "orders", "-n", namesrv) }))
	fixture.Must(t, run("user", "create", "app", "--send", "orders", "--consume", "orders", "--out", "app.creds"))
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
	other, _ := fixture.Certificate(t)
	if startJava(settings+" -Dtls.client.trustCertPath="+other, "produce", "--count", "1").wait(time.Minute) == nil {
		t.Error("Java does not verify the server with the printed settings")
	}
}
