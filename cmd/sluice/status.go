package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// A statusCommand is 'sluice status' with its flags.
type statusCommand struct {
	ctl                       *controlFlags
	view                      status.View
	json, watch, drain, check bool
	interval                  time.Duration

	began     time.Time // of the first report, by the sidecar's clock
	refusedAt time.Time // of the first report in which the core refuses the edge
}

// admissionWait is how long --until-drained waits for a refused edge, which may just have been admitted.
const admissionWait = 10 * time.Second

func newStatus(stdio streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the state and problems of a running process: backlog, broker, replication and controller", Args: cobra.NoArgs,
		Example: `  sluice status
  sluice status --watch           # a live view, with the progress of draining
  sluice status --until-drained   # the same; exits with 0 once the host can be retired
  sluice status --json | jq .backlog`,
	}
	s := &statusCommand{ctl: addControlFlags(cmd)}
	cmd.Flags().BoolVar(&s.json, "json", false, "print the report of /v1/status; when watching, one to a line")
	cmd.Flags().BoolVarP(&s.watch, "watch", "w", false, "refresh the report until interrupted")
	cmd.Flags().BoolVar(&s.drain, "until-drained", false, "watch until no message is undelivered; exit with 1 if the rest needs an operator")
	cmd.Flags().BoolVar(&s.check, "check", false, "exit with 1 unless the status is ok or standby")
	cmd.Flags().BoolVar(&s.view.All, "all", false, "show all rows of each table, not only the first ten, and more problems of each kind")
	durationVar(cmd, &s.interval, "interval", time.Second, "the pause between two reports; 5s with --edge")
	cmd.MarkFlagsMutuallyExclusive("watch", "check")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if s.interval < 10*time.Millisecond {
			return usagef("--interval must be at least 10ms")
		}
		if edgeOf(cmd) != nil && !cmd.Flags().Changed("interval") { // the link may be metered
			s.interval = 5 * time.Second
		}
		s.watch = s.watch || s.drain
		return s.run(cmd.Context(), cmd.OutOrStdout())
	}
	cmd.AddCommand(newStatusDismiss(stdio))
	return cmd
}

func (s *statusCommand) run(ctx context.Context, w io.Writer) error {
	var left undelivered.Summary
	for first := true; ctx.Err() == nil; first = false {
		r, err := awaitStatus(ctx, s.ctl)
		refusal, refused := errors.AsType[*control.Error](err)
		if refused && refusal.Status == http.StatusInsufficientStorage { // further calls would use up an edge's budget
			return err
		}
		if err != nil && first { // later it may be a restart, which is worth watching
			return err
		}
		if ctx.Err() != nil {
			break
		}
		if err == nil && s.drain && r.Forwarding() == nil {
			return usagef("--until-drained needs a sidecar or a broker's master with routes, and this process has neither; in a replicated group, run it at the master")
		}
		if err := s.show(w, r, err); err != nil {
			return err
		}
		if err == nil {
			if s.drain {
				left = r.Forwarding().Remaining()
				s.began = cmp.Or(s.began, r.Time)
			}
			if done, err := s.outcome(ctx, r); done {
				return err
			}
		}
		wake.Sleep(ctx, s.interval)
	}
	if s.drain {
		return errors.Join(errors.New("interrupted before all messages were delivered"), left.Err())
	}
	if !s.watch {
		return errors.New("interrupted")
	}
	return nil
}

// outcome reports whether the command ends with a report, and with which error.
func (s *statusCommand) outcome(ctx context.Context, r *monitor.Report) (done bool, err error) {
	switch {
	case s.drain && r.Forwarding().Replication != nil && r.Forwarding().Replication.Role == replica.Slave:
		return true, errors.New("this replica is a slave and does not know what is undelivered; run the command at the master")
	case s.drain && r.Forwarding().Drained():
		err = r.Forwarding().Remaining().Err()
	case s.drain && slices.ContainsFunc(r.Health, func(p health.Problem) bool { return p.Code == enroll.JoinNeeded.Code }):
		if s.refusedAt.IsZero() && s.ctl.call(ctx, http.MethodPost, node.RetryRoute, nil, new(struct{})) == nil {
			s.refusedAt = time.Now()
		}
		return time.Since(s.refusedAt) > admissionWait, fmt.Errorf("%d undelivered, and the core refuses this host; see 'sluice status'", r.Forwarding().Remaining().Total)
	case s.drain && r.Forwarding().ExhaustedSince(s.began):
		err = s.ctl.completeError(errors.Join(r.Forwarding().Remaining().Err(), r.Forwarding().WaitingErr()))
	case s.watch:
		return false, nil
	}
	if err == nil && s.check {
		err = checkStatus(r)
	}
	return true, err
}

func (s *statusCommand) show(w io.Writer, r *monitor.Report, failure error) error {
	var text string
	switch {
	case s.json && failure != nil:
		return printJSONLine(w, map[string]string{"status": "unreachable", "reason": failure.Error()})
	case s.json && s.watch:
		return printJSONLine(w, r)
	case s.json:
		return printJSON(w, r)
	case failure != nil:
		text = failure.Error() + "\n"
	default:
		text = s.ctl.completeCommands(renderStatus(r, &s.view))
	}
	if s.watch {
		w = unescaped(w)
		text = asScreen(w, printableLines(text))
	}
	_, err := io.WriteString(w, text)
	return err
}

// asScreen makes a text replace what a terminal shows, cut to its size so that nothing scrolls.
func asScreen(w io.Writer, text string) string {
	const home, eraseBelow = "\x1b[H", "\x1b[J"
	file, ok := w.(*os.File)
	if !ok {
		return text + "\n"
	}
	size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ)
	if err != nil || size.Row < 2 || size.Col < 2 {
		return text + "\n"
	}
	var screen strings.Builder
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	for _, line := range lines[:min(len(lines), int(size.Row)-1)] {
		fmt.Fprintf(&screen, "%.*s%s\n", int(size.Col)-1, line, eraseRest)
	}
	return home + screen.String() + eraseBelow
}
