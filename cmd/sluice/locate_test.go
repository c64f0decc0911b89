package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestLocateTheLocalServer(t *testing.T) {
	fixture.Slow(t)
	s, down := startSidecar(t), harness.FreeAddr(t)
	up := listenAndClose(t, nil)
	wildcard := serveControlIn(t, map[string]func(*http.Request) (any, error){
		node.ContactRoute: respondWith(node.ContactAt(map[node.ListenerName]string{node.Namesrv: "[::]:7", node.SidecarRocketMQ: "10.0.0.1:8"})),
	})
	for name, tt := range map[string]struct{ nameServer, sidecar, data, want string }{
		"name server first":         {up, s.addr, s.data, up},
		"process before defaults":   {down, up, s.data, s.addr},
		"wildcard address":          {down, up, wildcard, "127.0.0.1:7"},
		"process cannot be asked":   {down, up, serveControlIn(t, nil), up},
		"named process is not here": {down, up, t.TempDir(), down},
	} {
		t.Setenv("SLUICE_DATA", tt.data)
		if got, err := (locator{tt.nameServer, tt.sidecar, addProcessFlags(new(cobra.Command)), nil, true}).find(t.Context()); got.NameServers[0] != tt.want || err != nil {
			t.Errorf("%s: %v, %v; want %s", name, got, err, tt.want)
		}
	}

	for data, want := range map[string]string{s.data: down, serveControlIn(t, nil): down, wildcard: "127.0.0.1:7"} {
		t.Setenv("SLUICE_DATA", data)
		if got, err := (locator{down, up, addProcessFlags(new(cobra.Command)), nil, false}).find(t.Context()); got.NameServers[0] != want || err != nil {
			t.Errorf("an administrative command found %v, %v; want %s", got, err, want)
		}
	}

	t.Setenv("SLUICE_DATA", s.data)
	environ := []string{"NAMESRV_ADDR=" + down}
	call(t, environ, "send", "t", "x").want(t, exitFailure, down)
	call(t, nil, "send", "t", "x", "-n", down).want(t, exitFailure, down)
	call(t, environ, "send", "t", "x", "--data", s.data, "--timeout", "1m").want(t, exitOK, "SEND_OK")
	call(t, environ, "send", "t", "x", "--data", t.TempDir()).want(t, exitFailure, "no running process")
	call(t, environ, "topic", "delete", "t", "--yes", "--data", s.data, "--timeout", "1m").want(t, exitOK, "deleted")
}

func TestWhichCommandsChooseAServerImplicitly(t *testing.T) {
	var withSidecar []string
	eachCommand(newRoot(streams{environ: []string{"NAMESRV_ADDR=127.0.0.1:7"}}), func(cmd *cobra.Command) {
		flag := cmd.Flags().Lookup("namesrv")
		if flag == nil {
			return
		}
		r, name := flag.Value.(nameServerFlag), strings.TrimPrefix(cmd.CommandPath(), "sluice ")
		if r.named() == strings.HasPrefix(name, "bench") {
			t.Errorf("%s follows NAMESRV_ADDR: %t", name, r.named())
		}
		if r.local.orSidecar {
			withSidecar = append(withSidecar, name)
		}
	})
	if want := []string{"consume", "query", "route", "send", "topic describe", "topic list"}; !slices.Equal(withSidecar, want) {
		t.Errorf("commands that fall back to a sidecar: %q, want %q", withSidecar, want)
	}
}

// securedCore runs a name server and a broker from a file, and returns that file and the name server's address.
func securedCore(t *testing.T, dir string) (file, address string) {
	t.Helper()
	file, address = filepath.Join(dir, "core.yaml"), harness.FreeAddr(t)
	fixture.WriteFile(t, filepath.Join(dir, "admin.secret"), "sesame\n")
	fixture.WriteFile(t, file, fmt.Sprintf(`{roles: [namesrv, broker], data: %[1]s/data, namesrv: {listen: "%[2]s"},
  broker: {listen: "127.0.0.1:0", namesrv: ["%[2]s"], vip_channel: false, store: {segment: 16MiB}},
  access: {authentication: true, authorization: true, admin: {user: admin, password_file: "${SECRET:-%[1]s/admin.secret}"}}}`, dir, address))
	n, err := node.Open(node.Options{Loader: configs.Loader{File: file}})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- n.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return file, address
}

func TestCommandsTakeAddressAndCredentialFromTheConfiguration(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	file, address := securedCore(t, dir)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	copied, wrong := filepath.Join(dir, "copy.yaml"), filepath.Join(dir, "wrong.secret")
	fixture.WriteFile(t, copied, string(text))
	fixture.WriteFile(t, wrong, "guess")
	reference := filepath.Join(dir, "reference.yaml")
	fixture.WriteFile(t, reference, "access: {admin: {user: admin, password: '${credential:sluice.admin}'}}")
	t.Chdir(dir)
	t.Setenv("SLUICE_CONFIG", file)
	for _, tt := range []struct {
		variable, flags string
		code            int
		text            string
	}{
		{"", "-c " + file, exitOK, ""},
		{"", "--data data", exitOK, ""},
		{"", "-c core.yaml --data data", exitOK, ""},
		{"", "-c core.yaml -n " + address, exitOK, ""},
		{"NAMESRV_ADDR=" + harness.FreeAddr(t), "-c core.yaml", exitOK, ""},
		{"SECRET=absent", "-c core.yaml", exitOK, ""}, // the process has its own variables
		{"SECRET=admin.secret", "-c copy.yaml", exitOK, ""},
		{"SECRET=absent", "-c copy.yaml", exitUsage, "access.admin.password_file: open absent: no such file"},
		{"SECRET=absent", "-c copy.yaml --access-key admin --secret-key-file admin.secret", exitOK, ""},
		{"", "-c reference.yaml -n " + address, exitUsage, "access.admin.password: systemd has passed no credential"},
		{"", "-c core.yaml --access-key admin --secret-key-file wrong.secret", exitFailure, "NO_PERMISSION"},
		{"", "-c absent.yaml", exitUsage, "absent.yaml"},
		{"", "-n " + address, exitFailure, "sluice: the server needs a login (NO_PERMISSION); give -c"},
		{"NAMESRV_ADDR=" + address, "", exitFailure, "sluice: the server needs a login (NO_PERMISSION); give -c"},
	} {
		got := call(t, strings.Fields(tt.variable), strings.Fields("topic list --timeout 1m "+tt.flags)...)
		if got.code != tt.code || !strings.Contains(got.err, tt.text) {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}

func TestFoundCredentialStaysWithItsServers(t *testing.T) {
	file, address := securedCore(t, t.TempDir())
	t.Setenv("SLUICE_CONFIG", file)
	other := listenAndClose(t, nil)
	for _, tt := range []struct{ defaultServer, flags, server, user string }{
		{address, "", address, "admin"},
		{harness.FreeAddr(t), "", address, "admin"},
		{other, "", other, ""},
		{address, "--server " + other, address, ""},
		{address, "--server " + other + " -c " + file, address, "admin"},
	} {
		cmd := new(cobra.Command)
		cmd.SetContext(t.Context())
		r := addAccessScope(cmd, streams{}).reach
		r.local.nameServer = tt.defaultServer
		if err := cmd.ParseFlags(strings.Fields(tt.flags)); err != nil {
			t.Fatal(err)
		}
		if got, err := r.contact(cmd); err != nil || got.NameServers[0] != tt.server || got.Admin.AccessKey != tt.user {
			t.Errorf("%+v: %+v, %v", tt, got, err)
		}
	}
}

func TestOnlyTheConfigFlagSignsForANamedBroker(t *testing.T) {
	file, address := securedCore(t, t.TempDir())
	t.Setenv("SLUICE_CONFIG", file)
	for flags, user := range map[string]string{"": "", "-c " + file: "admin"} {
		cmd := newTopicCreate(streams{environ: []string{"SLUICE_CONFIG=" + file}})
		cmd.SetContext(t.Context())
		r := cmd.Flag("namesrv").Value.(nameServerFlag)
		r.local.nameServer = address
		if err := cmd.ParseFlags(strings.Fields(flags + " --broker " + listenAndClose(t, nil))); err != nil {
			t.Fatal(err)
		}
		if got, err := r.contact(cmd); err != nil || got.Admin.AccessKey != user {
			t.Errorf("with %q the user is %q, %v; want %q", flags, got.Admin.AccessKey, err, user)
		}
	}
}
