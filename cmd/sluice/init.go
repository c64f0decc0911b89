package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/text/shell"
)

func newInit(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init --address HOST:PORT",
		Short: "Set up a secured core that edges can join",
		Long: `Write the configuration of a core, and beside it a certificate authority and the administrator's password.
The core accepts only signed requests, and from other hosts only with TLS. Edges reach it through its gateway.
No file is overwritten, except the package's configuration if it was never changed or run.

If the first --address is this host's, the name server (9876) and the broker (10911) accept applications on other hosts.
Otherwise, as behind NAT, they stay on loopback unless --applications names an address of this host.

The file and the data directory get the same id, and the core starts on no other directory. To begin again without
the data, or to move a core that has not run yet, use --claim: it gives a directory the id of the existing file,
and deletes nothing.

For a replicated core, list all hosts with --members and their gateways with --address, and copy the files to each.`,
		Example: `  sluice init --address core.example.com:9443 -c /etc/sluice/core.yaml
  sluice init --address core.example.com:9443 --http 0.0.0.0:9890 --console 127.0.0.1:9880
  sluice init --address a.example.com:9443,b.example.com:9443 --members a=10.0.0.21,b=10.0.0.22,c=10.0.0.23
  sluice init --claim -c /etc/sluice/core.yaml`,
		Args: cobra.NoArgs,
	}
	target, asJSON := addSetupFlags(cmd, s), addJSONFlag(cmd)
	addresses := cmd.Flags().StringSlice("address", nil, "`HOST:PORT` at which edges reach a gateway (repeatable); the gateway listens on the first one's port")
	members := cmd.Flags().StringSlice("members", nil, "the `NAME=HOST` of each host of a replicated core, as in cluster.members")
	applications := cmd.Flags().String("applications", "", "`HOST` at which applications reach a core of one host; 127.0.0.1 keeps their ports closed")
	var ports corePorts
	cmd.Flags().StringVar(&ports.http, "http", "", "serve the HTTP API for applications at `HOST:PORT`, such as 0.0.0.0:9890; beyond loopback it uses TLS")
	cmd.Flags().StringVar(&ports.console, "console", "", "serve the console and metrics at a loopback `HOST:PORT`, such as 127.0.0.1:9880")
	cmd.MarkFlagsMutuallyExclusive("applications", "members")
	claim := cmd.Flags().Bool("claim", false, "only let the existing configuration start on its data directory, or on that of --data")
	for _, other := range []string{"address", "members", "applications", "http", "console", "json"} {
		cmd.MarkFlagsMutuallyExclusive("claim", other)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := target()
		if err != nil {
			return err
		}
		if *claim {
			return runClaim(cmd, c, s.environ)
		}
		id := c.dataID()
		files, err := coreFiles(cmd.Context(), c, id, *addresses, *members, *applications, ports)
		if err == nil {
			err = c.create(files...)
		}
		if err != nil {
			return err
		}
		// The files may be for another host. A replica gives an empty directory the id itself.
		if err := c.claim(&configs.Config{Data: c.data, DataID: id}); err != nil && len(*members) == 0 {
			cmd.PrintErrf("warning: cannot write the data directory: %v; the core starts only after 'sluice init --claim -c %s' on its host\n", err, shell.Quote(c.shown))
		}
		var paths []string
		for _, f := range files {
			paths = append(paths, f.path)
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), map[string][]string{"files": paths})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "wrote %s\nBack these files up, and keep them secret.\nStart the core:  %s\nAdd an edge:     %s edge token -c %s\n"+
			"Add a consumer:  %[3]s user create NAME --consume TOPIC --out NAME.creds -c %[4]s\n",
			strings.Join(paths, "\nwrote "), c.start(), ownName(), c.shown)
		return err
	}
	return cmd
}

// corePorts are the addresses of a new core's optional listeners. An empty one stays closed.
type corePorts struct{ http, console string }

// sections returns their lines of the configuration. Those of a closed listener are comments.
func (p corePorts) sections() string {
	section := func(name, address, example string) string {
		if address == "" {
			return "# " + name + ": {listen: " + example + "}"
		}
		return name + ":\n  listen: " + yamlText(address)
	}
	return "# For applications that use HTTP:\n" + section("http", p.http, "127.0.0.1:9890") +
		"\n\n# For metrics and the console:\n" + section("admin", p.console, "127.0.0.1:9880")
}

// coreFiles returns the files of a new core. The configuration comes last, so that it never lacks the others.
func coreFiles(ctx context.Context, c setup, dataID string, addresses, members []string, applications string, ports corePorts) ([]newFile, error) {
	listen, err := gatewayListen(addresses)
	if err != nil {
		return nil, err
	}
	if host, _, err := net.SplitHostPort(ports.console); err == nil && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return nil, usagef("--console: %s is beyond loopback, where a password needs TLS; give 127.0.0.1, or set admin.listen and admin.tls in the file", ports.console)
	}
	authority, err := enroll.NewAuthority()
	if err != nil {
		return nil, err
	}
	var files []newFile
	add := func(name string, text []byte) string {
		files = append(files, newFile{filepath.Join(filepath.Dir(c.file), name), text})
		return yamlText(files[len(files)-1].path)
	}
	secret := func() []byte { return []byte(rand.Text() + rand.Text() + "\n") }
	layout, peers := "roles: [namesrv, broker] # on loopback", ""
	text := fmt.Sprintf(`data: %s
data_id: %s # the core refuses a directory without this id, but a replica may start empty

gateway:
  listen: %s
  advertise: %s
  authority: %s

# Other hosts must use TLS. The certificates come from the authority.
namesrv.tls.required: true
broker.tls.required: true

%s

access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: %s}
`, yamlText(c.data), yamlText(dataID), yamlText(listen), yamlText(strings.Join(addresses, ",")), add("authority.pem", authority.PEM()), ports.sections(), add("admin.secret", secret()))
	if len(members) > 0 {
		layout, peers = "cluster:\n  members:", "  peer_secret_file: "+add("peer.key", secret())+"\n"
		for _, member := range members {
			layout += "\n    - " + yamlText(member)
		}
	} else if host := applicationHost(ctx, applications, addresses[0]); host != "" {
		layout = "roles: [namesrv, broker]\nnamesrv:\n  listen: 0.0.0.0:9876\nbroker:\n  listen: 0.0.0.0:10911\n  advertise: " + yamlText(net.JoinHostPort(host, "10911"))
	}
	add(filepath.Base(c.file), []byte("# A core that edges join. See docs/fleet.md.\n"+layout+"\n"+text+peers))
	if _, err := (configs.Loader{Outside: true}).Parse(files[len(files)-1].text); err != nil {
		return nil, usageError{err}
	}
	return files, nil
}

// applicationHost returns the host that the broker advertises, or "" for loopback. The gateway dials that host too, so
// its own address is the default only if it leads here without a firewall or NAT on the way.
func applicationHost(ctx context.Context, host, gatewayAddress string) string {
	if host == "" {
		host, _, _ = net.SplitHostPort(gatewayAddress)
		probe, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			return ""
		}
		_ = probe.Close()
	}
	if host == "localhost" || net.ParseIP(host).IsLoopback() {
		return ""
	}
	return host
}

// gatewayListen checks the addresses of the gateways, and returns the one to listen on.
func gatewayListen(addresses []string) (string, error) {
	if len(addresses) == 0 {
		return "", usagef("--address is required: the HOST:PORT at which edges will reach this core")
	}
	for _, address := range addresses {
		host, _, err := net.SplitHostPort(address)
		if ip := net.ParseIP(host); err != nil || host == "" || ip.IsUnspecified() || strings.Contains(address, "/") {
			return "", usagef("--address: want the HOST:PORT that edges dial, such as core.example.com:9443, have %q", address)
		}
	}
	if _, err := gateway.ParseURLs(gateway.EnrolledURLs(addresses)); err != nil {
		return "", usagef("--address: %v", err)
	}
	if first, err := netip.ParseAddrPort(addresses[0]); err == nil && first.Addr().IsLoopback() {
		return addresses[0], nil
	}
	_, port, _ := net.SplitHostPort(addresses[0])
	return "0.0.0.0:" + port, nil
}
