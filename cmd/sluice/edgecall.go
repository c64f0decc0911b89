package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol/cargo"
)

// remoteCommands take --edge, as do all commands below them.
var remoteCommands = []string{"status", "dlq", "gaps", "upstream", "reconcile", "config show"}

// A remoteEdge is an edge whose control API a command calls through the core. It is also the value of --edge.
type remoteEdge struct {
	id       string
	client   *client.Client
	verbatim bool // the command escapes the response itself, as for JSON
	// connect runs a function with a client of the core that the command's flags select.
	connect func(*cobra.Command, func(context.Context, *client.Client) error) error
}

func (e *remoteEdge) Type() string { return "string" }

func (e *remoteEdge) String() string { return e.id }

func (e *remoteEdge) Set(id string) error {
	e.id = id
	return cargo.CheckEdge(id)
}

// edgeOf returns the edge that --edge names, or nil.
func edgeOf(cmd *cobra.Command) *remoteEdge {
	if !cmd.Flags().Changed("edge") {
		return nil
	}
	edge, _ := cmd.Flag("edge").Value.(*remoteEdge)
	return edge
}

func addEdgeFlags(root *cobra.Command, s streams) {
	for _, name := range remoteCommands {
		top, _, _ := root.Find(strings.Fields(name)) // it exists
		eachCommand(top, func(cmd *cobra.Command) {
			if cmd.Flags().Lookup("config") != nil { // not a group
				addEdgeFlag(cmd, s)
			}
		})
	}
}

// addEdgeFlag gives a command --edge and, hidden, the connection flags that it lacks.
func addEdgeFlag(cmd *cobra.Command, s streams) {
	edge, run, connection := new(remoteEdge), cmd.RunE, new(cobra.Command)
	cmd.Flags().Var(edge, "edge", "run it for the edge with this `ID`, through its core; -c, --data and the connection flags of 'sluice edge list' then select the core")
	r := addReachFlags(connection, s)
	var added []string
	connection.Flags().VisitAll(func(f *pflag.Flag) {
		if cmd.Flags().Lookup(f.Name) == nil {
			f.Hidden, added = true, append(added, f.Name)
			cmd.Flags().AddFlag(f)
		}
	})
	edge.connect = func(cmd *cobra.Command, use func(context.Context, *client.Client) error) error {
		*r.local.process = controlFlags{cmd, cmd.Flag("data").Value.String(), cmd.Flag("instance").Value.String()}
		return r.with(cmd, use)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if i := slices.IndexFunc(added, cmd.Flags().Changed); i >= 0 && edge.id == "" && !selects(cmd) {
			return usagef("--%s needs --edge", added[i])
		}
		if edge.id == "" {
			return run(cmd, args)
		}
		for _, local := range []string{"dir", "set"} {
			if cmd.Flags().Changed(local) {
				return usagef("--%s cannot be used with --edge", local)
			}
		}
		return edge.connect(cmd, func(_ context.Context, c *client.Client) error {
			edge.client = c
			edge.verbatim, _ = cmd.Flags().GetBool("json") // not every command has the flag
			cmd.SetErr(escapingWriter{unescaped(cmd.ErrOrStderr())})
			return run(cmd, args)
		})
	}
}

// anyMaster returns a master that responds. Each passes calls and roll-outs on to the others.
func anyMaster(ctx context.Context, c *client.Client) (master fleet.Caller, err error) {
	_, err = eachFleet(ctx, c, &where{}, func(call fleet.Caller) error {
		if master != nil {
			return nil
		}
		err := call.Probe(ctx)
		if err == nil {
			master = call
		}
		return err
	})
	switch {
	case master != nil:
		return master, nil
	case errors.Is(err, errNoFleet):
		return nil, errors.New("no broker can call edges; run the command at a Sluice core of this version")
	}
	return nil, err
}

// call is controlFlags.call for the edge.
func (e *remoteEdge) call(ctx context.Context, method, path string, in, out any) error {
	master, err := anyMaster(ctx, e.client)
	if err == nil {
		err = e.printableFrom(master).Do(ctx, fleet.Call{Edge: e.id, Method: method, Path: path}, in, out)
	}
	if !fleet.IsOffline(err) {
		return err
	}
	edges, _, listErr := listEdges(ctx, e.client, &where{})
	if i := slices.IndexFunc(edges, matchingID(e.id)); i >= 0 {
		return explainOffline(fleet.Triage(edges[i : i+1])[0], err)
	} else if listErr == nil {
		return fmt.Errorf("the core lists no edge %s; see 'sluice edge list'", e.id)
	}
	return err
}

// printableFrom returns the transport whose responses have only printable strings, so that no command can pass on a control
// character, even to a pipe. A message stays as it is.
func (e *remoteEdge) printableFrom(master fleet.Caller) fleet.Transport {
	return func(ctx context.Context, c fleet.Call) (fleet.Response, error) {
		r, err := master.Send(ctx, c)
		if err != nil || e.verbatim || c.ShowsLetter() {
			return r, err
		}
		return r.Filter(func(field, text string) string {
			if field == "text" { // a listing
				return printableLines(text)
			}
			return printable(text)
		})
	}
}

// explainOffline adds an edge's last report to the error of a call that has not reached it.
func explainOffline(e fleet.Assessment, err error) error {
	err = e.Explain(err)
	if e.Figures == nil {
		return fmt.Errorf("%w; it has never reported; problems: %s", err, problemCell(e.Problems))
	}
	return fmt.Errorf("%w; last contact %s ago; last report %s ago: status %s, %d undelivered, %d dead letters, %d gaps, configuration: %s, problems: %s",
		err, fleet.FormatAge(e.Silent), fleet.FormatAge(e.ReportAge), cmp.Or(e.Status, "unknown"), e.Undelivered, e.DeadLetters, e.Gaps, e.ConfigLabel, problemCell(e.Problems))
}

func newEdgeLogs(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "logs ID",
		Short: "Print the recent log lines of an edge",
		Long: `Print the recent log lines of an edge, oldest first. An edge keeps the last 128 KiB since its start in memory.
It must be connected, and have sidecar.remote: read or manage.`,
		Example: "  sluice edge logs plant-7 -c core.yaml\n  sluice edge logs plant-7 --lines 0",
		Args:    cobra.ExactArgs(1),
	}
	r, asJSON := addReachFlags(cmd, s), addJSONFlag(cmd)
	count := cmd.Flags().Uint16("lines", 100, "print the last `N` lines; 0 prints all")
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, args []string) error {
		edge := remoteEdge{client: c, verbatim: *asJSON}
		if err := edge.Set(args[0]); err != nil {
			return usageError{err}
		}
		var lines []string
		err := edge.call(ctx, http.MethodGet, fleet.LogRoute+"?lines="+strconv.Itoa(int(*count)), nil, &lines)
		if err == nil && *asJSON {
			return printJSON(cmd.OutOrStdout(), lines)
		}
		for _, line := range lines {
			err = cmp.Or(err, printLine(cmd.OutOrStdout(), "%s", line))
		}
		return err
	})
	return cmd
}
