package main

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/upstream/lanes"
)

func newUpstreamSkip() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "skip UPSTREAM",
		Short: "Make the message that blocks a queue a dead letter",
		Long: `Make the message that blocks a queue a dead letter, so that the queue goes on. Use it for a message that the
upstream will never accept. In an outage, repair the upstream instead: all messages wait for it.

'sluice status' prints this command with the topic, queue and offset. In that form it is safe to repeat. Without
them, it takes the message that blocks a queue now, and fails if there are several.`,
		Example: "  sluice upstream skip core --topic orders --queue 0 --offset 1742\n  sluice upstream skip core",
		Args:    cobra.ExactArgs(1),
	}
	ctl, asJSON, flags := addControlFlags(cmd), addJSONFlag(cmd), cmd.Flags()
	topic := flags.String("topic", "", "only a message of this local `TOPIC`")
	queue := flags.Int32("queue", 0, "only a message of queue `N`")
	offset := flags.Int64("offset", 0, "only the message at offset `N`; needs --topic and --queue")
	generation := flags.Int64("generation", 0, "the number `N` that the status adds to --offset if the topic may have been deleted before")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		order := lanes.SkipOrder{Upstream: args[0], Topic: *topic, Generation: *generation}
		if flags.Changed("queue") {
			order.Queue = queue
		}
		if flags.Changed("offset") {
			order.Offset = offset
		}
		switch {
		case *queue < 0 || *offset < 0:
			return usagef("--queue and --offset cannot be negative")
		case flags.Changed("topic") && *topic == "":
			return usagef("--topic cannot be empty")
		case order.Offset != nil && (*topic == "" || order.Queue == nil):
			return usagef("--offset needs --topic and --queue")
		case flags.Changed("generation") && order.Offset == nil:
			return usagef("--generation needs --offset")
		}
		var done lanes.Skipped
		err := ctl.call(cmd.Context(), http.MethodPost, "/v1/upstreams/skip", order, &done)
		if isNotServed(err) {
			return errors.New("the sidecar cannot skip a message: it is not the master; call the master")
		}
		if err != nil {
			return ctl.completeError(err)
		}
		return printText(cmd, *asJSON, done, ctl.renderSkipped)
	}
	return cmd
}

func (f *controlFlags) renderSkipped(done lanes.Skipped) string {
	text := printable("the message at "+done.Location()+" is now a dead letter of "+done.Upstream) + "; see: sluice dlq list" + f.target() + "\n"
	if done.BlocksKey {
		text += "later messages with its ordering key are held until you replay or drop it\n"
	}
	if done.MayBeStored {
		text += "the upstream may have stored it already, so a replay may duplicate it\n"
	}
	return text
}

var (
	// skipCommand matches the command for one message by its syntax, which no release changes. The words around it do not matter.
	skipCommand = regexp.MustCompile(`sluice upstream skip \S+ --topic \S+ --queue \d+ --offset \d+( --generation \d+)?`)
	// releaseCommand matches the commands with which a broker's status offers to release unread messages.
	releaseCommand = regexp.MustCompile(`sluice (group|topic) (create|reset|delete) [^&\n]* --broker \S+`)
	// targetFlags select and reach a process, together with the TLS flags. None of them holds a secret.
	targetFlags = []string{"config", "data", "instance", "edge", "namesrv", "access-key", "secret-key-file"}
)

// completeCommands adds the flags that have selected the process to the skip and release commands in its text, so that a
// pasted command reaches the same process.
func (f *controlFlags) completeCommands(text string) string {
	complete := func(command string) string { return command + f.target() }
	return releaseCommand.ReplaceAllStringFunc(skipCommand.ReplaceAllStringFunc(text, complete), complete)
}

// target returns the flags that have selected the sidecar, each after a space.
func (f *controlFlags) target() (target string) {
	f.cmd.Flags().Visit(func(flag *pflag.Flag) {
		if !slices.Contains(targetFlags, flag.Name) && !strings.HasPrefix(flag.Name, "tls") {
			return
		}
		separator := " "
		if flag.NoOptDefVal != "" {
			separator = "="
		}
		target += " --" + flag.Name + separator + shell.Quote(flag.Value.String())
	})
	return target
}

// completeError is completeCommands for an error, which may be nil.
func (f *controlFlags) completeError(err error) error {
	if err == nil {
		return nil
	}
	return plainError{f.completeCommands(err.Error()), err}
}
