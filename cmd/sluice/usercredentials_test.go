package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestCredentialsWorkAtALoneNameServerAndTwoBrokerGroups(t *testing.T) {
	fixture.Slow(t)
	dir, namesrv := t.TempDir(), harness.FreeAddr(t)
	core, file := filepath.Join(t.TempDir(), "core.yaml"), filepath.Join(dir, "billing.creds")
	run := func(config, command string) result {
		return call(t, nil, append(strings.Fields(command), "-c", config, "--timeout", "1m")...)
	}
	await := func(config, command, want string) {
		fixture.Eventually(t, func() error {
			if r := run(config, command); !strings.Contains(r.out+r.err, want) {
				return errors.New(r.out + r.err)
			}
			return nil
		})
	}
	start := func(set ...string) {
		nodetest.StartWith(t, nodetest.ProcessOptions{Loader: configs.Loader{File: core, Set: set}})
	}
	addGroup := func(name string, set ...string) {
		start(append(set, "roles=broker", "gateway.listen=", "data="+t.TempDir(), "data_id=", "broker.name="+name, "broker.namesrv="+namesrv,
			"broker.listen="+harness.FreeAddr(t), "broker.store.segment=16MiB", "broker.store.index=false")...)
		await(core, "cluster list", name)
	}
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK, "user create")
	start("roles=namesrv", "namesrv.listen="+namesrv)
	create := "user create billing --consume orders --send orders --out " + file
	addGroup("first")
	run(core, create).want(t, exitOK, "first: saved", namesrv+": saved", "secret Commands: -c billing.creds", "only this host")
	text := filesIn(t, dir)[file]
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 || strings.Contains(text, "PRIVATE") {
		t.Errorf("%v, %v:\n%s", info, err, text)
	}
	addGroup("second")
	run(core, create).want(t, exitOK, "first: up to date", "second: saved")
	run(core, "topic create orders").want(t, exitOK, "")
	run(file, "send orders hello").want(t, exitOK, "SEND_OK")
	run(file, "consume orders --group billing --from first --count 1").want(t, exitOK, "hello")
	run(file, "consume orders --from first --count 1").want(t, exitOK, "hello") // which needs no right on a group
	run(file, "consume payroll --from first --count 1").want(t, exitFailure, "NO_PERMISSION")
	run(file, "send RMQ_SYS_TRACE_TOPIC trace").want(t, exitOK, "SEND_OK")
	run(file, "route DefaultCluster_REPLY_TOPIC").want(t, exitOK, "first", "second")
	for range 2 {
		r := run(core, "topic create commands")
		if strings.Count(r.out, "queues") != 1 || !strings.Contains(r.out, ": 1 queues") {
			t.Errorf("want one queue on one broker: %+v", r)
		}
	}
	run(core, "topic create commands-old --queues 1").want(t, exitOK, "")
	await(core, "send commands-old open", "out of order")
	run(file, "send payroll hello").want(t, exitFailure, "[Pub] to send")
	run(file, "cluster list").want(t, exitFailure, "access denied")
	o, err := client.LoadCredentials(file)
	fixture.Must(t, err)
	sdk, err := client.Connect(t.Context(), o)
	fixture.Must(t, err)
	fixture.Must(t, sdk.Close())

	failsWithoutChange(t, dir, exitFailure, "already exists", "user", "create", "billing", "--out", file+"2", "-c", core)
	failsWithoutChange(t, dir, exitFailure, "no credentials of user other", "user", "create", "other", "--out", file, "-c", core)
	failsWithoutChange(t, dir, exitUsage, "", "user", "create", "other", "--send", "a*b", "--out", file+"2", "-c", core)

	// One host has its own copy of the authority, which the rotation does not reach.
	authority, copied := filepath.Join(filepath.Dir(core), "authority.pem"), filepath.Join(t.TempDir(), "authority.pem")
	copyAuthority := func() { fixture.WriteFile(t, copied, filesIn(t, filepath.Dir(core))[authority]) }
	copyAuthority()
	addGroup("distant", "gateway.authority="+copied)
	call(t, nil, "authority", "rotate", "-c", core).want(t, exitOK, "credentials")
	call(t, nil, "authority", "retire", "-c", core).want(t, exitFailure, "copy the file")
	copyAuthority()
	run(core, "authority retire").want(t, exitOK, "retired")
	await(file, "send orders hello", "up-to-date credentials file")
	await(core, create, "wrote")
	run(file, "send orders hello").want(t, exitOK, "SEND_OK")

	addGroup("third", "gateway.authority=", "namesrv.tls.required=false", "broker.tls.required=false")
	run(core, create).want(t, exitFailure, "the same gateway.authority")
}

func TestInitOpensTheHTTPAPIAndTheConsoleOnRequest(t *testing.T) {
	for flags, want := range map[string][2]string{
		"":                    {},
		"--http 0.0.0.0:9890": {"0.0.0.0:9890", ""},
		"--http [::1]:9890 --console 127.0.0.1:9880": {"[::1]:9890", "127.0.0.1:9880"},
	} {
		file := filepath.Join(t.TempDir(), "core.yaml")
		call(t, nil, append(strings.Fields("init --address 127.0.0.1:9443 "+flags), "-c", file)...).want(t, exitOK, "wrote")
		c, err := configs.Loader{File: file}.Load()
		fixture.Must(t, err)
		if got := [2]string{c.HTTP.Listen, c.Admin.Listen}; got != want {
			t.Errorf("%s: the listeners are %q, want %q", flags, got, want)
		}
	}
	for flags, want := range map[string]string{"--http 9890": "http.listen", "--console 0.0.0.0:9880": "admin.tls"} {
		args := append(strings.Fields("init --address 127.0.0.1:9443 "+flags), "-c", filepath.Join(t.TempDir(), "core.yaml"))
		call(t, nil, args...).want(t, exitUsage, want)
	}
}

func TestInitOpensPortsOnlyAtAnAddressOfThisHost(t *testing.T) {
	for flags, want := range map[string]string{
		"--address 127.0.0.1:9443":                          "127.0.0.1:9876",
		"--address 192.0.2.1:9443":                          "127.0.0.1:9876",
		"--address 192.0.2.1:9443 --applications 10.0.0.21": "10.0.0.21:9876",
	} {
		file := filepath.Join(t.TempDir(), "core.yaml")
		call(t, nil, append(strings.Fields("init "+flags), "-c", file)...).want(t, exitOK, "wrote")
		c, err := configs.Loader{File: file}.Load()
		fixture.Must(t, err)
		if got := node.ContactOf(c).Public; got != want {
			t.Errorf("%s: applications use %s, want %s", flags, got, want)
		}
	}
}
