package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/logwriter"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/version"
)

func newRun(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run a sidecar, broker, name server or controller",
		Long: `Run the configured roles until SIGTERM or SIGINT, then stop cleanly within 10 s.
Without -c, the file is ./sluice.yaml if that exists.

Without any file, everything runs on loopback: a sidecar, and as its upstream a name server and a broker.
The broker also serves gRPC clients, if port 8081 is free. Data that a file has run does not open that way.

To apply a new configuration, change the file, send SIGHUP or run 'sluice reload'.`,
		Example: `  sluice run
  sluice run -c /etc/sluice/sluice.yaml --set log.level=debug
  SLUICE_ROLES=namesrv sluice run`,
		Args: cobra.NoArgs,
	}
	loader := addConfigFlags(cmd, s)
	data := cmd.Flags().String("data", "", "keep the data in `DIR`, as with --set data=DIR")
	profile := cmd.Flags().String("pprof", "", "serve profiles on the loopback `ADDR` (host:port)")
	lastGood := cmd.Flags().String("last-good", "", "keep the last good configuration in `FILE`, and start with it if the current one is invalid")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		signal.Ignore(syscall.SIGPIPE) // a write to a closed pipe then fails instead of killing the process
		cmd.Root().SetOut(logwriter.New(cmd.OutOrStdout()))
		cmd.Root().SetErr(logwriter.New(cmd.ErrOrStderr()))
		o := node.Options{Loader: loader(), FileByDefault: !namesFile(cmd, s.environ), LastGood: *lastGood, Log: cmd.ErrOrStderr()}
		if cmd.Flags().Changed("data") {
			o.Loader.Set = append(o.Loader.Set, "data="+*data)
		}
		if *profile != "" {
			var err error
			// Profiles expose the contents of memory.
			if o.Pprof, err = netip.ParseAddrPort(*profile); err != nil || !o.Pprof.Addr().IsLoopback() {
				return usagef("--pprof: %q is not a loopback address such as 127.0.0.1:6060", *profile)
			}
		}
		err := node.RunService(cmd.Context(), o, func(n *node.Node) { printBanner(cmd.OutOrStdout(), n, o) })
		if _, ok := errors.AsType[node.ConfigError](err); ok {
			return usageError{err}
		}
		return err
	}
	return cmd
}

// flushLog gives the readers of run's output time for its last lines, and more if these say why it failed.
func flushLog(root *cobra.Command, failure error) {
	timeout := time.Second
	if failure != nil {
		timeout = 10 * time.Second
	}
	deadline := time.Now().Add(timeout)
	for _, w := range []io.Writer{root.ErrOrStderr(), root.OutOrStdout()} {
		if log, ok := w.(*logwriter.Writer); ok {
			log.Flush(time.Until(deadline))
		}
	}
}

// printBanner says what runs where and, when the whole chain runs, what to try.
func printBanner(w io.Writer, n *node.Node, o node.Options) {
	c := n.Config()
	fmt.Fprintln(w, version.Get())
	for _, a := range n.Listeners() {
		fmt.Fprintf(w, "  %-18s %s\n", a.Name, a.Addr)
	}
	if url := n.ConsoleURL(); url != "" {
		fmt.Fprintf(w, "  %-18s %s\n", "console", url)
	}
	if o.FileByDefault && o.Loader.File != "" {
		fmt.Fprintf(w, "  %-18s ./%s\n", "configuration", o.Loader.File)
	}
	fmt.Fprintf(w, "  %-18s %s\n", "data", c.Data)
	for _, store := range []struct{ role, dir string }{{configs.RoleBroker, c.Broker.Store.Dir}, {configs.RoleSidecar, c.Sidecar.Store.Dir}} {
		if c.Has(store.role) && store.dir != "" {
			fmt.Fprintf(w, "  %-18s %s\n", store.role+" store", store.dir)
		}
	}
	door := n.Addr(node.SidecarHTTP)
	if door == "" || c.Access.Authentication || !c.Has(configs.RoleBroker) || !c.Has(configs.RoleNamesrv) {
		return
	}
	consume := ownName() + " consume demo --from first"
	if _, port, err := net.SplitHostPort(n.Addr(node.Namesrv)); err == nil && port != "9876" {
		consume += " -n " + n.Addr(node.Namesrv)
	}
	fmt.Fprintf(w, "\ntry, in another terminal:\n  curl -d 'hello' http://%s/v1/topics/demo/messages\n  %s\n\n", door, consume)
}

// ownName is how the user can call this program again: under `go run` its file is gone by then.
func ownName() string {
	path, err := os.Executable()
	if err == nil && strings.Contains(path, "go-build") {
		return "go run ./cmd/sluice"
	}
	return "sluice"
}
