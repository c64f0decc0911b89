package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
)

// controlFlags say which running process a command talks to.
type controlFlags struct {
	cmd            *cobra.Command
	data, instance string
}

// addProcessFlags gives a command --data and --instance.
func addProcessFlags(cmd *cobra.Command) *controlFlags {
	f := &controlFlags{cmd: cmd}
	cmd.Flags().StringVar(&f.data, "data", "", "use the local process with this data `DIR`; default: that of ./sluice.yaml, ./sluice-data, then the installed service")
	cmd.Flags().StringVar(&f.instance, "instance", "", "use the local service sluice@`NAME`")
	cmd.MarkFlagsMutuallyExclusive("data", "instance")
	return f
}

// addControlFlags gives a command --data, --instance and, unless it has that already, -c.
func addControlFlags(cmd *cobra.Command) *controlFlags {
	if cmd.Flags().Lookup("config") == nil {
		cmd.Flags().StringP("config", "c", "", "use the local process that runs with this configuration `FILE`; default: $"+configs.FileVariable)
	}
	return addProcessFlags(cmd)
}

// named reports whether -c, --data or --instance selects the process. f may be nil.
func (f *controlFlags) named() bool { return f != nil && f.file()+f.data+f.instance != "" }

// file returns the value of -c. f may be nil.
func (f *controlFlags) file() string {
	if f == nil {
		return ""
	}
	file, _ := f.cmd.Flags().GetString("config") // not every command has the flag
	return file
}

func (f *controlFlags) namedByEnvironment() bool {
	return os.Getenv("SLUICE_DATA") != "" || os.Getenv(configs.FileVariable) != ""
}

// call sends in as JSON and decodes the answer into out; either may be nil. It calls the edge of --edge, if any.
func (f *controlFlags) call(ctx context.Context, method, path string, in, out any) error {
	call := f.callLocal
	if edge := edgeOf(f.cmd); edge != nil {
		call = edge.call
	}
	err := call(ctx, method, path, in, out)
	if e, ok := errors.AsType[*control.Error](err); ok && e.Status == http.StatusBadRequest {
		return usageError{err}
	}
	if isNotServed(err) && f.lacksSidecar(ctx) {
		return errors.New("this command needs a sidecar or a broker's master with routes, and the process has neither; at a core, name an edge with --edge ID")
	}
	return err
}

// lacksSidecar reports whether a command for a sidecar or an edge has called a local process that forwards nothing.
func (f *controlFlags) lacksSidecar(ctx context.Context) bool {
	if !hasFlag(f.cmd, "edge") || edgeOf(f.cmd) != nil {
		return false
	}
	if cmp.Or(f.cmd.GroupID, f.cmd.Parent().GroupID) != sidecarSection {
		return false
	}
	var report monitor.Report
	err := f.callLocal(ctx, http.MethodGet, "/v1/status", nil, &report)
	return err == nil && report.Forwarding() == nil
}

func (f *controlFlags) callLocal(ctx context.Context, method, path string, in, out any) error {
	dirs, err := f.dataDirs()
	if err != nil {
		return usagef("%w; or name the process with --data", err)
	}
	var client control.Client
	for _, dir := range dirs {
		client.Sockets = append(client.Sockets, node.ControlSockets(dir)...)
	}
	err = client.Call(ctx, method, path, in, out)
	if !errors.Is(err, control.ErrNobody) {
		return err
	}
	advice := "start it"
	if !f.named() {
		advice += ", or name it with --data, --instance or -c"
	}
	return fmt.Errorf("%w in %s; %s", err, strings.Join(dirs, " or "), advice)
}

// dataDirs are where the process may be. One that was named is never taken for another.
func (f *controlFlags) dataDirs() ([]string, error) {
	switch {
	case f.data != "":
		return []string{f.data}, nil
	case f.instance != "":
		return installedData(f.instance, "/var/lib/sluice-"+f.instance), nil
	case os.Getenv("SLUICE_DATA") != "": // wins over a file, as it does for run
		data, err := expandDataDir(os.Getenv("SLUICE_DATA"))
		return []string{data}, err
	}
	file := cmp.Or(f.file(), os.Getenv(configs.FileVariable))
	data, err := configs.DataOf(file)
	if file != "" {
		return []string{data}, err
	}
	dirs := append([]string{data}, installedData("sluice", "/var/lib/sluice")...)
	// The file that run would use comes first. A mistake in it must not hide a process that is running.
	if own, err := configs.DataOf(fileInWorkingDir()); err == nil && !sameFile(own, data) && own != data {
		dirs = slices.Insert(dirs, 0, own)
	}
	return dirs, err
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

// callRole calls a control route that only some roles serve. Without the role, the error has the text absent.
func callRole[Status any](ctx context.Context, ctl *controlFlags, method, route, absent string) (*Status, error) {
	s := new(Status)
	err := ctl.call(ctx, method, route, nil, s)
	if isNotServed(err) {
		return nil, errors.New(absent)
	}
	if e, ok := errors.AsType[*control.Error](err); ok {
		e.Text = printable(e.Text) // it may quote a peer
	}
	return s, err
}

// isNotServed reports whether a control call failed because the process does not have the route.
func isNotServed(err error) bool {
	e, ok := errors.AsType[*control.Error](err)
	return ok && e.Status == http.StatusNotFound
}
