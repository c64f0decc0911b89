package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/text/textfile"
)

const maxPasswordBytes = 1024

const plainPasswordFlag = "plain-text-password"

// addPlainPasswordFlag adds the flag of a command that can send a password.
func addPlainPasswordFlag(cmd *cobra.Command) (allowed *bool) {
	return cmd.Flags().Bool(plainPasswordFlag, false, "send the password to other hosts even without TLS")
}

// readPassword reads a new password from a file. For "-" it prompts on a terminal, or else reads stdin.
func readPassword(cmd *cobra.Command, s streams, file string) (password string, err error) {
	tty, isFile := s.in.(*os.File)
	switch {
	case file != "-":
		password, err = configs.ReadSecret(file)
	case isFile && terminal(tty):
		password, err = promptPassword(cmd.Context(), tty, cmd.ErrOrStderr())
	default:
		password, err = pipedPassword(s.in)
	}
	switch {
	case err != nil:
		return "", usagef("cannot read the password: %v", err)
	case strings.TrimSpace(password) == "":
		return "", usagef("the password is empty")
	case len(password) > maxPasswordBytes || !utf8.ValidString(password) || strings.ContainsFunc(password, unicode.IsControl):
		return "", usagef("the password must be one line of text with at most %d bytes", maxPasswordBytes)
	}
	return password, nil
}

func pipedPassword(in io.Reader) (string, error) {
	text, err := io.ReadAll(io.LimitReader(in, 4*maxPasswordBytes)) // too long in any encoding
	if err == nil {
		text, err = textfile.Decode(text)
	}
	return strings.TrimRight(string(text), "\r\n"), err
}

// promptPassword asks twice, without echo.
func promptPassword(ctx context.Context, tty *os.File, prompt io.Writer) (string, error) {
	first, err := readHidden(ctx, tty, prompt, "New password: ")
	if err != nil {
		return "", err
	}
	second, err := readHidden(ctx, tty, prompt, "Repeat it: ")
	if err == nil && first != second {
		err = errors.New("the two entries differ")
	}
	return first, err
}

// readHidden reads a line without echo. It restores the echo if ctx ends first.
func readHidden(ctx context.Context, tty *os.File, prompt io.Writer, label string) (string, error) {
	fd := int(tty.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	_, _ = fmt.Fprint(prompt, label)
	defer func() { _, _ = fmt.Fprintln(prompt) }()
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case err := <-done:
		return string(line), err
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(fd, state))
	}
}
