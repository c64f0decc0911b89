//go:build system && linux

package node_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// An account is a network whose connections belong to a user id. It needs root.
type account uintptr

const root, nobody account = 0, 65534

func (account) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// Dial changes the user of one thread only, which package syscall has no function for.
func (a account) Dial(ctx context.Context, address string) (net.Conn, error) {
	const unchanged = ^uintptr(0)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if _, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, unchanged, uintptr(a), unchanged); errno != 0 {
		return nil, fmt.Errorf("cannot become user %d: %w", a, errno)
	}
	defer func() { _, _, _ = syscall.RawSyscall(syscall.SYS_SETRESUID, unchanged, uintptr(root), unchanged) }()
	return sockets.Dial(ctx, address)
}

// callAs makes one call on a new connection.
func callAs(t *testing.T, network sockets.Network, login signature.Credentials, address string, req *protocol.Command) *protocol.Command {
	t.Helper()
	client := remoting.NewClient(remoting.ClientOptions{Network: network, Unix: true, Signer: signature.NewSigner(login)})
	go func() { _ = client.Run(t.Context()) }()
	resp, err := client.Call(t.Context(), address, req)
	must(t, err)
	return resp
}

func TestOnlyTheServersAccountChangesThingsWithoutALogin(t *testing.T) {
	dir, err := os.MkdirTemp("", "sluice-") // another user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	socket := filepath.Join(dir, "s")
	core := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv,broker", "access.admin={user: admin, password: secret}",
		"namesrv.listen=127.0.0.1:0", "broker.listen=127.0.0.1:0", "gateway.listen=127.0.0.1:0")
	edge := nodetest.Start(t, nil, t.TempDir(), "roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:0",
		"sidecar.inputs.http.listen=127.0.0.1:0", "sidecar.inputs.rocketmq.unix={path: "+socket+", mode: all}")
	var unsigned signature.Credentials
	deletion := func(code protocol.RequestCode) *protocol.Command {
		req := protocol.NewRequest(code, nil, nil)
		req.AddField("topic", "sales")
		return req
	}

	for address, code := range map[string]protocol.RequestCode{
		core.Addr(node.Namesrv):         protocol.DeleteTopicInNameServer,
		core.Addr(node.Broker):          protocol.DeleteTopicInBroker,
		edge.Addr(node.SidecarRocketMQ): protocol.DeleteTopicInBroker,
		sockets.UnixPrefix + socket:     protocol.DeleteTopicInBroker,
	} {
		if got := callAs(t, nobody, unsigned, address, deletion(code)); got.ResponseCode() != protocol.NoPermission || !strings.Contains(got.Remark, "uid 65534") {
			t.Errorf("%s: another account got %v, want a denial that names it", address, got.Err())
		}
		if got := callAs(t, root, unsigned, address, deletion(code)); got.Err() != nil {
			t.Errorf("%s: root got %v, want success", address, got.Err())
		}
	}

	t.Run("with a login", func(t *testing.T) {
		login := signature.Credentials{AccessKey: "admin", SecretKey: "secret"}
		must(t, callAs(t, nobody, login, core.Addr(node.Broker), deletion(protocol.DeleteTopicInBroker)).Err())
	})

	t.Run("passwords", func(t *testing.T) {
		claim := signature.Credentials{AccessKey: "admin", SecretKey: "wrong"}
		for who, want := range map[account]bool{root: true, nobody: false} {
			resp := callAs(t, who, claim, core.Addr(node.Broker), protocol.NewRequest(protocol.AuthListUser, nil, nil))
			if got := strings.Contains(string(resp.Body), "secret"); resp.Err() != nil || got != want {
				t.Errorf("user %d sees the password: %v (%v), want %v", who, got, resp.Err(), want)
			}
		}
	})

	t.Run("gateway", func(t *testing.T) {
		urls, err := gateway.ParseURLs("ws://" + core.Addr(node.Gateway))
		must(t, err)
		tunnels := gateway.NewNetwork(nobody, urls, nil)
		got := callAs(t, tunnels, unsigned, urls[0].Address, deletion(protocol.DeleteTopicInNameServer))
		if got.ResponseCode() != protocol.NoPermission {
			t.Errorf("got %v, want a denial", got.Err())
		}
	})

	t.Run("console", func(t *testing.T) {
		for who, want := range map[account]int{root: http.StatusOK, nobody: http.StatusForbidden} {
			dial := func(ctx context.Context, _, address string) (net.Conn, error) { return who.Dial(ctx, address) }
			client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
			resp, err := client.Post("http://"+edge.Addr(node.SidecarHTTP)+"/console/api/dead-letters/drop", "application/json", strings.NewReader(`{"all":true}`))
			must(t, err)
			_ = resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("user %d got the status %d, want %d", who, resp.StatusCode, want)
			}
		}
	})
}
