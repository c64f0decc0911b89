package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// newPseudoTerminal returns the user's side and the program's side of a new terminal.
func newPseudoTerminal(t *testing.T) (user, program *os.File) {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	user = os.NewFile(uintptr(fd), "ptmx")
	t.Cleanup(func() { _ = user.Close() })
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = program.Close() })
	return user, program
}

// onTerminal runs a command on a terminal on which the user has typed, and returns what the terminal received.
func onTerminal(t *testing.T, typed string, args ...string) result {
	t.Helper()
	user, program := newPseudoTerminal(t)
	if _, err := user.WriteString(typed); err != nil {
		t.Fatal(err)
	}
	screen := make(chan []byte)
	go func() {
		text, _ := io.ReadAll(user) // ends with EIO when the program's side is closed
		screen <- text
	}()
	code := execute(t.Context(), args, streams{program, program, program, nil})
	if err := program.Close(); err != nil {
		t.Fatal(err)
	}
	return result{code: code, out: strings.ReplaceAll(string(<-screen), "\r\n", "\n")}
}

func TestDestructiveCommandsAskOnATerminal(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	var changes atomic.Int32
	dir := serveControlIn(t, map[string]func(*http.Request) (any, error){
		"POST /v1/dlq/list": respondWith([]struct{}{{}, {}}),
		"GET /v1/upstreams": respondWith(struct{}{}),
		"POST /":            func(*http.Request) (any, error) { changes.Add(1); return (*struct{})(nil), nil },
	})
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = null.Close() }()
	for line, inScript := range map[string]int32{
		"dlq drop --all": 0, "upstream dismiss core": 1, "status dismiss": 1, "replica promote --force": 1, "controller replace c3": 1,
		"upstream discard core": 0, "replica resync": 0,
	} {
		args := append(strings.Fields(line), "--data", dir)
		for typed, want := range map[string]int32{"y\n": 1, " YES \n": 1, "n\n": 0, "\n": 0, "yesterday\n": 0, "\x04": 0} {
			r := onTerminal(t, typed, args...)
			if n := changes.Swap(0); n != want || (r.code == exitOK) != (want == 1) || !strings.Contains(r.out, "[y/N]") {
				t.Errorf("%s, typing %q: %d changes, %+v", line, typed, n, r)
			}
		}
		if r := onTerminal(t, "", append(args, "--yes")...); changes.Swap(0) != 1 || strings.Contains(r.out, "[y/N]") {
			t.Errorf("%s --yes: %+v", line, r)
		}
		var out bytes.Buffer
		if execute(t.Context(), args, streams{null, &out, &out, nil}); changes.Swap(0) != inScript || strings.Contains(out.String(), "[y/N]") {
			t.Errorf("%s < /dev/null: %s", line, &out)
		}
	}
	store := realStore(t)
	onTerminal(t, "n\n", "spool", "forget", store, "core").want(t, exitFailure, "[y/N]", "nothing was changed")
	onTerminal(t, "n\n", "spool", "repair", store, "--apply").want(t, exitFailure, "[y/N]", "nothing was changed")
	onTerminal(t, "y\n", "spool", "repair", store, "--apply").want(t, exitOK, "recovered")
}

func TestGroupResetAndDeleteAskOnATerminal(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	c.expect("group create billing", exitOK)
	c.expect("group reset billing --topic orders --to earliest", exitOK)
	c.send(3)
	typing := func(typed, line string) result {
		return onTerminal(t, typed, append(strings.Fields(line), "-n", c.namesrv, "--timeout", "1m")...)
	}
	const reset, remove = "group reset billing --to latest", "group delete billing"
	for _, no := range []string{"n\n", "\n", "\x04"} {
		typing(no, reset).want(t, exitFailure, "would skip 3", "3 messages would be lost", "Reset group billing? [y/N]", "nothing was changed")
		typing(no, remove).want(t, exitFailure, "DEAD LETTERS", "Delete group billing and all of the above? [y/N]", "nothing was changed")
	}
	for _, line := range []string{reset, remove} {
		if r := typing("y\n", line+" --dry-run"); r.code != exitOK || strings.Contains(r.out, "[y/N]") {
			t.Errorf("%s --dry-run: %+v", line, r)
		}
	}
	c.expect("group lag billing", exitOK, "Lag: 3,")

	typing("y\n", reset).want(t, exitOK, "[y/N]", "skips 3")
	c.expect("group lag billing", exitOK, "Lag: 0,")
	typing("n\n", "group reset billing --to earliest --yes").want(t, exitOK, "repeats 3")
	typing("y\n", remove).want(t, exitOK, "[y/N]")
	c.expect("group lag billing", exitFailure, "does not exist")
}

func TestInterruptDeclinesAQuestion(t *testing.T) {
	t.Parallel()
	_, program := newPseudoTerminal(t)
	ctx, interrupt := context.WithCancel(t.Context())
	out, code := new(fixture.Log), make(chan int)
	go func() {
		code <- execute(ctx, []string{"replica", "resync", "--data", t.TempDir()}, streams{program, out, out, nil})
	}()
	out.Wait(t, "[y/N]")
	if interrupt(); <-code != exitFailure || !strings.Contains(out.String(), "nothing was changed") {
		t.Error(out)
	}
}

func TestMessagesCannotControlATerminal(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	const text = "é\x1b]0;title\a\u009b2J\u202e\r\x7f"
	s := startSidecar(t)
	s.run("send", "t", text+"\xff", "--tag", "binary").want(t, exitOK, "SEND_OK")
	s.run("send", "u", text, "--key", "k", "--key", text, "--tag", text, "--property", text+"="+text).want(t, exitOK, "SEND_OK")
	if r := s.run("consume", "t", "-g", "pipe", "--from", "first", "--count", "1"); r.out != text+"\xff\n" {
		t.Errorf("the body in a pipe: %+v", r)
	}
	for line, want := range map[string]string{
		"consume t -g a --from first --count 1":        `é\x1b]0;title\a\u009b2J\u202e\r\x7f\xff`,
		"consume u -g b --from first --count 1 --json": `"body":"é\u001b]0;title\u0007\u009b2J\u202e\r\u007f"`,
		"topic list --tls-ca \x1b[2J":                  `\x1b[2J`,
	} {
		r := onTerminal(t, "", append(strings.Fields(line), s.flags...)...)
		if !strings.Contains(r.out, want) || strings.ContainsAny(r.out, "\x1b\a\u009b\u202e\r\x7f") {
			t.Errorf("%q: %+q", line, r.out)
		}
	}
	onTerminal(t, "n\n", append([]string{"topic", "delete", "t"}, s.flags...)...).want(t, exitFailure, "Delete topic t", "not forwarded")
	s.run("topic", "list").want(t, exitOK, "t u")
}

func TestSendFileShowsItsProgressOnATerminal(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	data, _ := startFileSite(t)
	picture, _ := writePicture(t)
	got := onTerminal(t, "", "send", "files", "--timeout", "1m", "--file", picture, "--data", data)
	if got.code != exitOK || !strings.Contains(got.out, " 50 %") || !strings.Contains(got.out, "\r"+eraseRest+"stored cam") {
		t.Errorf("the terminal shows %q, and the exit code is %d", got.out, got.code)
	}
}
