package web

import "github.com/sluicemq/sluice/internal/text/charset"

// A splitter calls record with each record of text, in order, and stops at the first error.
//
// Text is split twice. The first pass has final set to false: it validates text and leaves it unchanged,
// and a record may be longer than its final form. The final pass may overwrite text.
type splitter func(text []byte, final bool, record func([]byte) error) error

// splitters are the values of the parameter "split".
var splitters = map[string]splitter{"lines": splitLines, "json": splitJSON}

// splitLines yields every line that is not empty.
func splitLines(text []byte, _ bool, record func([]byte) error) error {
	var splitter charset.LineSplitter
	for {
		n, line, err := splitter.Split(text, true)
		if line == nil {
			return err
		}
		if err := record(line); err != nil {
			return err
		}
		text = text[n:]
	}
}

// splitJSON reads a sequence of JSON values. It yields the elements of those that are arrays, and the others
// whole. As in a batch, a string yields its content, and any other value its text.
func splitJSON(text []byte, final bool, record func([]byte) error) error {
	s := scanner{text}
	value := func() (err error) {
		var v []byte
		switch {
		case !final:
			v, err = s.raw()
		case s.next() == '"':
			v, err = s.text()
		default:
			v, err = s.unchecked()
		}
		if err != nil {
			return err
		}
		return record(v)
	}
	for s.next(); len(s.rest) > 0; s.next() {
		var err error
		if s.next() == '[' {
			err = s.array(value)
		} else {
			err = value()
		}
		if err != nil {
			return err
		}
	}
	return nil
}
