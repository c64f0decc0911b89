// Package redact keeps messages and credentials from users who may only see a status.
//
// Text that may repeat either, such as a server's response, is put between « and » where it enters an error. These
// marks survive wrapping, logs, files and JSON. Each interface that checks a user's rights removes what is between them,
// and the configuration's Values, unless the user may read the messages.
package redact

import "strings"

const (
	opening, closing = "«", "»"

	// Withheld stands for a quotation that the user may not see.
	Withheld = opening + "withheld" + closing
)

var unmark = strings.NewReplacer(opening, `"`, closing, `"`)

// Quote marks text as foreign. The text cannot end the quotation itself. An empty text stays empty.
func Quote(text string) string {
	if text == "" {
		return ""
	}
	return opening + unmark.Replace(text) + closing
}

// QuoteIn returns an error that wraps err, and in whose text words are marked as foreign.
func QuoteIn(err error, words string) error {
	if words == "" {
		return err
	}
	return &quotedError{err, strings.ReplaceAll(err.Error(), words, Quote(words))}
}

type quotedError struct {
	err  error
	text string
}

func (e *quotedError) Error() string { return e.text }
func (e *quotedError) Unwrap() error { return e.err }

// Quotes replaces each quotation with Withheld. One whose end was cut off extends to the end of the next, or of the text.
func Quotes(text string) string {
	if !strings.Contains(text, opening) {
		return text
	}
	var out strings.Builder
	for {
		before, quoted, found := strings.Cut(text, opening)
		out.WriteString(before)
		if !found {
			return out.String()
		}
		out.WriteString(Withheld)
		_, text, _ = strings.Cut(quoted, closing)
	}
}

// Reason is Quotes for the reason of a dead letter. One without a quotation is withheld as a whole, because it may
// describe the message, or come from a release that marked nothing.
func Reason(text string) string {
	if text != "" && !strings.Contains(text, opening) {
		return Withheld
	}
	return Quotes(text)
}
