package main

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"sync/atomic"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// A checkedWriter remembers its first failed write, so that no command succeeds with incomplete output.
type checkedWriter struct {
	w       io.Writer
	failure atomic.Pointer[error]
}

func (c *checkedWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	if err != nil {
		failure := fmt.Errorf("cannot write the output: %w", err)
		c.failure.CompareAndSwap(nil, &failure)
	}
	return n, err
}

func (c *checkedWriter) err() error {
	if failure := c.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// table writes rows as aligned columns, with control characters escaped.
func table(w io.Writer, rows [][]any) error {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	for _, row := range rows {
		for i, cell := range row {
			if i > 0 {
				_, _ = fmt.Fprint(t, "\t")
			}
			_, _ = fmt.Fprint(t, printable(fmt.Sprint(cell)))
		}
		_, _ = fmt.Fprintln(t)
	}
	return t.Flush()
}

// furtherTable writes an empty line and a table, unless the table has only its header.
func furtherTable(w io.Writer, rows [][]any) error {
	if len(rows) < 2 {
		return nil
	}
	_, _ = fmt.Fprintln(w)
	return table(w, rows)
}

// printLine writes one formatted line, with control characters escaped.
func printLine(w io.Writer, format string, args ...any) error {
	_, err := fmt.Fprintln(w, printable(fmt.Sprintf(format, args...)))
	return err
}

// addJSONFlag adds --json. A command that is given the flag writes nothing but JSON to stdout.
func addJSONFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("json", false, "print JSON")
}

// acceptJSONFlag adds --json to a command that always prints JSON, so that scripts can pass it to any command.
func acceptJSONFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("json", false, "no effect: the output is always JSON, one message per line")
}

// printJSON writes v as indented JSON. Nil slices and maps appear as [] and {}.
func printJSON(w io.Writer, v any) error {
	return encodeJSON(w, v, jsontext.WithIndent("  "), jsontext.EscapeForHTML(false))
}

// printJSONLine is like printJSON, but writes a single line.
func printJSONLine(w io.Writer, v any) error { return encodeJSON(w, v) }

func encodeJSON(w io.Writer, v any, layout ...json.Options) error {
	text, err := json.Marshal(v, jsonv1.DefaultOptionsV1(), json.FormatNilSliceAsNull(false), json.FormatNilMapAsNull(false), json.JoinOptions(layout...))
	if err != nil {
		return err
	}
	_, err = w.Write(append(escapeJSONControls(text), '\n'))
	return err
}

// escapeJSONControls escapes the controls that encoding/json leaves in strings: DEL, C1 and bidirectional controls.
func escapeJSONControls(text []byte) []byte {
	var out []byte
	for {
		i := bytes.IndexFunc(text, func(r rune) bool { return r > '~' && isControl(r) })
		if i < 0 && out == nil {
			return text
		} else if i < 0 {
			return append(out, text...)
		}
		r, size := utf8.DecodeRune(text[i:])
		out = fmt.Appendf(append(out, text[:i]...), `\u%04x`, r)
		text = text[i+size:]
	}
}

// printOutcome writes the result of a command: v with --json, and otherwise one formatted line.
func printOutcome(cmd *cobra.Command, asJSON bool, v any, format string, args ...any) error {
	if asJSON {
		return printJSON(cmd.OutOrStdout(), v)
	}
	return printLine(cmd.OutOrStdout(), format, args...)
}

// printAs writes the result of a command: as JSON with --json, and otherwise with render.
func printAs[T any](cmd *cobra.Command, asJSON bool, result T, render func(io.Writer, T) error) error {
	if asJSON {
		return printJSON(cmd.OutOrStdout(), result)
	}
	return render(cmd.OutOrStdout(), result)
}

// printText is printAs for a render function that returns its text.
func printText[T any](cmd *cobra.Command, asJSON bool, result T, render func(T) string) error {
	if asJSON {
		return printJSON(cmd.OutOrStdout(), result)
	}
	_, err := io.WriteString(cmd.OutOrStdout(), render(result))
	return err
}
