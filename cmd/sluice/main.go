package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
)

// Exit codes.
const (
	exitOK      = 0
	exitFailure = 1 // the command was understood and failed
	exitUsage   = 2 // wrong arguments or configuration; nothing was done

	exitUnchecked = 3 // a comparison found no difference, and is not complete
)

// streams are what a command reads, writes and is surrounded by. Tests give their own.
type streams struct {
	in       io.Reader
	out, err io.Writer
	environ  []string
}

// A usageError is the caller's mistake.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal asks for a clean end; with the handler gone, a second one kills.
	context.AfterFunc(ctx, stop)
	os.Exit(execute(ctx, os.Args[1:], streams{os.Stdin, os.Stdout, os.Stderr, os.Environ()}))
}

// execute runs one command line and returns the exit code. An error is one line on stderr.
func execute(ctx context.Context, args []string, s streams) int {
	root := newRoot(s)
	out := &checkedWriter{w: root.OutOrStdout()}
	root.SetOut(out)
	started := false
	eachCommand(root, func(cmd *cobra.Command) {
		run := cmd.RunE
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			started = true
			return run(cmd, args)
		}
		if check := cmd.Args; check != nil {
			cmd.Args = func(cmd *cobra.Command, args []string) error {
				err := check(cmd, args)
				if err == nil || isUsage(err) {
					return err
				}
				return explainArguments(cmd, args, err)
			}
		}
	})
	err := dispatch(ctx, root, args)
	if err == nil && root.OutOrStdout() == out { // run replaces it, because a lost banner is no failure of the service
		err = out.err()
	}
	defer flushLog(root, err)
	if err == nil {
		return exitOK
	}
	fmt.Fprintln(root.ErrOrStderr(), "sluice: "+printable(oneLine(err.Error())))
	// What fails before a command starts is a wrong flag, argument or command name.
	if !started || isUsage(err) {
		return exitUsage
	}
	if errors.Is(err, errUnchecked) {
		return exitUnchecked
	}
	return exitFailure
}

// dispatch runs the command that args name, or completes them for a shell.
func dispatch(ctx context.Context, root *cobra.Command, args []string) error {
	root.SetArgs(args)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		eachCommand(root, addCompletions)
		return root.ExecuteContext(ctx)
	}
	rejectUnknownHelp(root)
	if err := cmp.Or(checkCommandName(root, args), checkHostFlag(root, args)); err != nil {
		return err
	}
	root.SetFlagErrorFunc(explainFlag)
	return explainFailure(root.ExecuteContextC(ctx))
}

// eachCommand calls f for a command and all below it.
func eachCommand(cmd *cobra.Command, f func(*cobra.Command)) {
	f(cmd)
	for _, sub := range cmd.Commands() {
		eachCommand(sub, f)
	}
}

func isUsage(err error) bool {
	if _, ok := errors.AsType[usageError](err); ok {
		return true
	}
	_, ok := errors.AsType[configs.Problems](err)
	return ok
}

func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

func newRoot(s streams) *cobra.Command {
	root := group("sluice", "An edge gateway with an on-disk spool, and a RocketMQ-compatible broker and name server",
		`  sluice run                          # everything on loopback, data under ./sluice-data
  sluice run -c /etc/sluice/sluice.yaml
  sluice config check sluice.yaml`)
	root.Long = `Sluice stores messages from local producers on disk, acknowledges them, and forwards them in order to
RocketMQ, NATS JetStream, Kafka, PostgreSQL, MQTT, HTTP or a directory when the connection allows. It also runs as a
RocketMQ-compatible broker and name server.

Exit codes: 0 success, 1 failure, 2 wrong arguments or configuration.`
	root.SilenceUsage, root.SilenceErrors = true, true
	root.SetIn(s.in)
	root.SetOut(escapedIfTerminal(s.out))
	root.SetErr(escapedIfTerminal(s.err))
	root.AddCommand(newRun(s), newReload(), newSend(s), newConsume(s), newTopic(s), newRoute(s), newQuery(s), newGaps(), newSpool(s), newSimulate(s), newConfig(s), newVersion())
	root.AddCommand(newStatus(s), newDLQ(s), newReconcile(), newUpstream(s), newReplica(s), newController(s), newDemo(s), newBench())
	root.AddCommand(newEdge(s), newGroup(s), newCluster(s), newUser(s), newACL(s), newAudit(s))
	join := newJoin(s)
	acceptEdgeFlag(join)
	root.AddCommand(newInit(s), join, newAuthority(s), newCompletion())
	addEdgeFlags(root, s)
	addVersionFlag(root)
	arrangeHelp(root)
	return root
}

// group is a command that only holds others. A name that none of them has is an error, not a
// reason to print help and succeed.
func group(use, short, example string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: example,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return unknownCommand(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
}
