package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/control"
	"github.com/sluicemq/sluice/internal/node"
)

// controlFlags say which running process a command talks to.
type controlFlags struct {
	cmd            *cobra.Command
	data, instance string
}

// addControlFlags gives a command --data, --instance and, unless it has that already, -c.
func addControlFlags(cmd *cobra.Command) *controlFlags {
	f := &controlFlags{cmd: cmd}
	cmd.Flags().StringVar(&f.data, "data", "", "talk to the process with this data `DIR`; default: ./sluice-data, then the installed service")
	cmd.Flags().StringVar(&f.instance, "instance", "", "talk to the service sluice@`NAME`")
	if cmd.Flags().Lookup("config") == nil {
		cmd.Flags().StringP("config", "c", "", "talk to the process that runs with this `FILE`; default: $"+configs.FileVariable)
	}
	cmd.MarkFlagsMutuallyExclusive("data", "instance")
	return f
}

// call sends in as JSON and decodes the answer into out; either may be nil.
func (f *controlFlags) call(ctx context.Context, method, path string, in, out any) error {
	dirs, err := f.dataDirs()
	if err != nil {
		return usagef("%w; or name the process with --data", err)
	}
	var client control.Client
	for _, dir := range dirs {
		client.Sockets = append(client.Sockets, node.ControlSockets(dir)...)
	}
	err = client.Call(ctx, method, path, in, out)
	if errors.Is(err, control.ErrNobody) {
		return fmt.Errorf("%w in %s; start it, or name it with --data, --instance or -c", err, strings.Join(dirs, " or "))
	}
	if e, ok := errors.AsType[*control.Error](err); ok && e.Status == http.StatusBadRequest {
		return usageError{err}
	}
	return err
}

// dataDirs are where the process may be. One that was named is never taken for another.
func (f *controlFlags) dataDirs() ([]string, error) {
	file := f.cmd.Flags().Lookup("config").Value.String()
	switch {
	case f.data != "":
		return []string{f.data}, nil
	case f.instance != "":
		return installedData(f.instance, "/var/lib/sluice-"+f.instance), nil
	case os.Getenv("SLUICE_DATA") != "": // wins over a file, as it does for run
		data, err := expandDataDir(os.Getenv("SLUICE_DATA"))
		return []string{data}, err
	}
	file = cmp.Or(file, os.Getenv(configs.FileVariable))
	data, err := configs.DataOf(file)
	if file != "" {
		return []string{data}, err
	}
	return append([]string{data}, installedData("sluice", "/var/lib/sluice")...), err
}

// installedData is where a unit of the package has its data: by its file and, since that may be
// wrong or changed just now, in the state directory, in which it works.
func installedData(name, state string) []string {
	data, err := configs.DataOf("/etc/sluice/" + name + ".yaml")
	if !filepath.IsAbs(data) {
		data = filepath.Join(state, data)
	}
	if err != nil || data == state {
		return []string{state}
	}
	return []string{data, state}
}
