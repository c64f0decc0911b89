package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

var errDeclined = errors.New("canceled; nothing was changed")

// A confirmer asks the user before a destructive command proceeds.
type confirmer struct {
	cmd *cobra.Command
	in  io.Reader
	yes bool
}

// addYesFlag adds --yes, and returns the confirmer that the flag silences.
func addYesFlag(cmd *cobra.Command, s streams) *confirmer {
	c := &confirmer{cmd: cmd, in: s.in}
	cmd.Flags().BoolVarP(&c.yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// asks reports whether confirm would ask: stdin is a terminal and --yes is absent.
func (c *confirmer) asks() bool {
	tty, ok := c.in.(io.Writer)
	return ok && !c.yes && terminal(tty)
}

// confirm asks a question, such as "Delete topic orders?", and returns errDeclined unless the user agrees.
// It returns nil without asking if --yes is set or stdin is not a terminal.
func (c *confirmer) confirm(question string) error {
	if !c.asks() {
		return nil
	}
	prompt := c.cmd.ErrOrStderr()
	if tty, ok := c.in.(io.Writer); ok && !terminal(prompt) {
		prompt = io.MultiWriter(prompt, tty) // otherwise the command would seem to hang
	}
	_, _ = fmt.Fprintf(prompt, "%s [y/N] ", printable(question))
	reply := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(c.in).ReadString('\n') // a failed read declines
		reply <- line
	}()
	var line string
	select {
	case line = <-reply:
	case <-c.cmd.Context().Done():
	}
	if !strings.HasSuffix(line, "\n") {
		_, _ = fmt.Fprintln(prompt)
	}
	if line = strings.ToLower(strings.TrimSpace(line)); line != "y" && line != "yes" {
		return errDeclined
	}
	return nil
}

// A loss is what a command would destroy of unread or undelivered messages.
type loss struct {
	messages int64
	err      error // why they cannot be counted
}

func (l loss) String() string {
	if l.err != nil {
		return fmt.Sprintf("unread or undelivered messages may be lost, and cannot be counted (%v)", l.err)
	}
	return messageCount(l.messages) + " would be lost unread or undelivered"
}

func (l loss) isNone() bool { return l.messages == 0 && l.err == nil }

// refusal returns the error of a command that lacks its confirmation.
func (l loss) refusal() error { return usagef("%s; nothing was changed; add --yes to proceed", l) }

// confirmLoss is confirm for a command that can destroy messages. The question says how many count has found. Without
// a terminal and without --yes, the command may proceed only if there are none.
func (c *confirmer) confirmLoss(question string, count func() loss) error {
	if c.yes {
		return nil
	}
	switch lost := count(); {
	case lost.isNone():
		return c.confirm(question)
	case c.asks():
		return c.confirm(fmt.Sprintf("Warning: %s. %s", lost, question))
	default:
		return lost.refusal()
	}
}

// missing reports whether there is neither --yes nor a terminal to ask on. Some commands must not proceed then.
func (c *confirmer) missing() bool { return !c.yes && !c.asks() }
