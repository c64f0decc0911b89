package charset

import "bytes"

// A LineSplitter finds the lines of one text. They end with LF or CRLF, or with CR if the text has no LF.
type LineSplitter struct {
	// Lookahead is how many bytes without an LF show that lines end with CR, before the whole text has arrived.
	Lookahead int
	end       byte // 0 until it is known
}

// Split is a bufio.SplitFunc. It yields the lines that are not empty, without line ends and byte order marks.
func (s *LineSplitter) Split(data []byte, atEOF bool) (advance int, line []byte, err error) {
	switch {
	case s.end != 0:
	case bytes.IndexByte(data, '\n') >= 0:
		s.end = '\n'
	case atEOF || len(data) >= s.Lookahead:
		s.end = '\r'
	default:
		return 0, nil, nil
	}
	for advance < len(data) {
		text, rest, ended := bytes.Cut(data[advance:], []byte{s.end})
		if !ended && !atEOF {
			break
		}
		advance = len(data) - len(rest)
		line = bytes.TrimPrefix(bytes.TrimSuffix(text, []byte("\r")), []byte(Mark))
		if len(line) > 0 {
			return advance, line, nil
		}
	}
	return advance, nil, nil
}
