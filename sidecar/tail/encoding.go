package tail

import (
	"bytes"
	"encoding/binary"
	"io"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/text/charset"
)

// An encoding is the character encoding of a file.
type encoding string

const (
	plain   encoding = "" // UTF-8, or any other bytes; they are stored as they are
	utf16LE encoding = "utf-16le"
	utf16BE encoding = "utf-16be"
)

// detectEncoding returns the encoding of a file that begins with data. Without a byte order mark the file keeps
// the encoding of its predecessor, because a writer does not repeat its mark after a truncation. A line without
// a zero byte shows that another writer has taken over.
func detectEncoding(data []byte, predecessor encoding) encoding {
	for _, e := range []encoding{plain, utf16LE, utf16BE} {
		if bytes.HasPrefix(data, e.byteOrderMark()) {
			return e
		}
	}
	if bytes.IndexByte(data, '\n') >= 0 && bytes.IndexByte(data, 0) < 0 && utf8.Valid(data) {
		return plain
	}
	return predecessor
}

var utf8Mark, utf16LEMark, utf16BEMark = []byte{0xEF, 0xBB, 0xBF}, []byte{0xFF, 0xFE}, []byte{0xFE, 0xFF}

func (e encoding) byteOrderMark() []byte {
	switch e {
	case utf16LE:
		return utf16LEMark
	case utf16BE:
		return utf16BEMark
	}
	return utf8Mark
}

// width returns the size of a code unit in bytes.
func (e encoding) width() int {
	if e == plain {
		return 1
	}
	return 2
}

// align rounds an offset up to the start of a code unit.
func (e encoding) align(offset int64) int64 { return offset + offset%int64(e.width()) }

// unit returns the first code unit of data.
func (e encoding) unit(data []byte) rune {
	switch e {
	case utf16LE:
		return rune(binary.LittleEndian.Uint16(data))
	case utf16BE:
		return rune(binary.BigEndian.Uint16(data))
	}
	return rune(data[0])
}

func (e encoding) indexLineFeed(data []byte) int {
	if e == plain {
		return bytes.IndexByte(data, '\n')
	}
	for i := 0; i+1 < len(data); i += 2 {
		if e.unit(data[i:]) == '\n' {
			return i
		}
	}
	return -1
}

// lineStart returns the start of the line that is incomplete at an offset. It returns the offset itself
// if there is no such line, or if the line has more than limit code units.
func (e encoding) lineStart(r io.ReaderAt, offset int64, limit int) (int64, error) {
	w := e.width()
	for _, units := range []int{1, limit} { // most files end with a line feed
		from := e.align(max(offset-int64(units*w), 0))
		data, err := readAt(r, make([]byte, offset-from), from)
		for i := len(data)/w*w - w; i >= 0; i -= w {
			if e.unit(data[i:]) == '\n' {
				return from + int64(i+w), err
			}
		}
		if from == 0 || err != nil {
			return 0, err
		}
	}
	return offset, nil
}

// cutLine returns the first line without its line ending, or its first limit code units, and the number of
// bytes consumed: 0 if the line is incomplete. More data does not change the result, so ids are stable.
func (e encoding) cutLine(data []byte, limit int, final bool) (line []byte, size int, cut bool) {
	w := e.width()
	line = data[:min(len(data), (limit+len("\r\n"))*w)]
	if i := e.indexLineFeed(line); i >= 0 {
		line, size = line[:i], i+w
	} else if size = len(line); !final && size < (limit+len("\r\n"))*w {
		return nil, 0, false
	}
	if n := len(line); n >= w && n%w == 0 && e.unit(line[n-w:]) == '\r' {
		line = line[:n-w]
	}
	if len(line) <= limit*w {
		return line, size, false
	}
	size = e.characterStart(line, limit*w)
	return line[:size], size, true
}

// characterStart returns the start of the character that contains text[i], but not 0.
func (e encoding) characterStart(text []byte, i int) int {
	if e != plain {
		if u := e.unit(text[i-2:]); 0xD800 <= u && u < 0xDC00 && i > 2 {
			return i - 2
		}
		return i
	}
	for least := max(i-utf8.UTFMax+1, 1); i > least && !utf8.RuneStart(text[i]); {
		i--
	}
	return i
}

// appendUTF8 converts UTF-16. An unpaired surrogate or a single last byte becomes U+FFFD.
func (e encoding) appendUTF8(dst, text []byte) []byte {
	decoder, _ := charset.NewDecoder(string(e), nil)
	if decoder == nil { // the saved state names no encoding that is known
		return append(dst, text...)
	}
	return decoder.Append(dst, text)
}
