package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// terminal reports whether w writes to a terminal.
func terminal(w io.Writer) bool {
	f, ok := unescaped(w).(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}

// An escapingWriter escapes all control characters except line breaks and tabs. Every command writes to a terminal
// through one, so no command can pass on an escape sequence by mistake.
type escapingWriter struct{ w io.Writer }

func (e escapingWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(e.w, printableLines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapedIfTerminal returns an escapingWriter for a terminal, and any other writer unchanged.
func escapedIfTerminal(w io.Writer) io.Writer {
	if terminal(w) {
		return escapingWriter{w}
	}
	return w
}

// unescaped returns the terminal behind an escapingWriter, for commands that move the cursor themselves.
func unescaped(w io.Writer) io.Writer {
	switch w := w.(type) {
	case *checkedWriter:
		return unescaped(w.w)
	case escapingWriter:
		return w.w
	}
	return w
}

// printable returns text with control characters and invalid UTF-8 written as Go escapes, such as \x1b, so that it
// can neither control a terminal nor forge a line. Applying it twice changes nothing more.
func printable(text string) string { return escapeControls(text, "") }

// printableLines is like printable, but keeps line breaks and tabs.
func printableLines(text string) string { return escapeControls(text, "\n\t") }

func escapeControls(text, keep string) string {
	var out strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&out, `\x%02x`, text[0])
		case isControl(r) && !strings.ContainsRune(keep, r):
			out.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		default:
			out.WriteString(text[:size])
		}
		text = text[size:]
	}
	return out.String()
}

// isControl reports whether r is a C0 or C1 control, a bidirectional control, or a line or paragraph separator.
func isControl(r rune) bool {
	return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
