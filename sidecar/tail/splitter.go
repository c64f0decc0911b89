package tail

import (
	"bytes"
	"slices"
)

// How much of one file is stored before other logs are read.
const chunkBytes, chunkRecords = 256 << 10, 2048

// wrapperBytes is the allowance for the escapes and fields around the text of a container's line.
const wrapperBytes = 128 << 10

// A record is the content of one message.
type record struct {
	body      []byte
	offset    int64 // of its first line
	piece     int   // counts the records that have this offset
	stream    stream
	time      string
	continued bool     // the stream's next record has the rest
	after     progress // of its stream, once it is stored
	resume    cursor   // where to go on if this record is the first that was not stored
}

// A draft is a record that may get more lines.
type draft struct {
	open       bool
	text       []byte
	start, end int64
	time       string
	partial    bool // its last line is incomplete
	multiline  bool // it belongs to a message whose first line matches MultilineStart
}

// A splitter turns file content into records. It keeps nothing between calls but buffers: an incomplete
// record stays in the file, before the cursor's offset passes it, and is parsed again. A restart
// therefore needs only the cursor, and yields the same records.
type splitter struct {
	maxLine   int
	source    *Source
	encoding  encoding
	recovered [streamCount]progress // what is stored beyond the cursor

	records []record
	drafts  [streamCount]draft
	joining [streamCount]bool // see cursor
	stored  cursor            // as of the start of the call
	next    int64             // offset of the first line that is in no record or draft
	bodies  []byte            // of records that are no slice of the content
	decoded []byte
}

// lineLimit returns the number of code units at which a line is cut.
func (s *splitter) lineLimit() int {
	if s.source.Format.wrapped() {
		return s.maxLine + wrapperBytes
	}
	return s.maxLine
}

// maxSpan returns how many bytes of the file a record may span, with the lines of other streams in between.
func (s *splitter) maxSpan() int { return s.lineLimit()*s.encoding.width() + chunkBytes }

// window returns the amount of content with which split always makes progress.
func (s *splitter) window() int { return s.maxSpan() + (s.lineLimit()+8)*s.encoding.width() }

// split parses data, the content at the offset of from. final says that the last line needs no line feed.
// It reports whether it has looked at all of the data.
func (s *splitter) split(data []byte, from cursor, final bool) (exhausted bool) {
	s.records, s.bodies, s.stored, s.next = s.records[:0], s.bodies[:0], from, from.Offset
	s.joining = from.Joining
	for i := range s.drafts {
		s.drafts[i].open = false
	}
	for len(s.records) < chunkRecords {
		s.next += int64(s.padding(data[s.next-from.Offset:]))
		line, size, cut := s.encoding.cutLine(data[s.next-from.Offset:], s.lineLimit(), final)
		if size == 0 {
			s.flushDistant(from.Offset + int64(len(data)) - int64((s.lineLimit()+2)*s.encoding.width()))
			return true
		}
		end := s.next + int64(size)
		s.flushDistant(end)
		s.add(s.parse(line, cut), end, cut)
	}
	return false
}

// padding returns the length of the zeros and the byte order mark before a line.
func (s *splitter) padding(data []byte) int {
	n := len(data) - len(bytes.TrimLeft(data, "\x00"))
	n -= n % s.encoding.width()
	if bom := s.encoding.byteOrderMark(); bytes.HasPrefix(data[n:], bom) {
		n += len(bom)
	}
	return n
}

func (s *splitter) parse(line []byte, cut bool) fragment {
	if s.encoding != plain {
		s.decoded = s.encoding.appendUTF8(s.decoded[:0], line)
		line = s.decoded
	}
	if cut {
		return fragment{text: line, partial: true}
	}
	return s.source.Format.parse(line)
}

// add consumes the line from s.next to end. Recovered lines of a multi-line source are joined again, because only
// that shows whether the next line continues a message; flush leaves them out.
func (s *splitter) add(f fragment, end int64, cut bool) {
	d, pattern := &s.drafts[f.stream], s.source.MultilineStart
	stored := max(s.stored.Ahead[f.stream], s.recovered[f.stream].offset)
	if s.next < stored {
		end = min(end, stored) // the line may have grown since it was stored
		if pattern == nil || s.next < s.stored.Ahead[f.stream] {
			s.next = end
			return
		}
	}
	starts := pattern != nil && pattern.Match(f.text)
	switch {
	case !d.open:
	case starts && !d.partial:
		s.flush(f.stream, false)
	case len(d.text)+len(d.separator())+len(f.text) > s.maxLine:
		s.flush(f.stream, d.partial || len(f.text) > 0)
		s.joining[f.stream] = d.multiline // also at an empty line
	case d.start < stored && s.next >= stored: // its timeout had ended it
		s.flush(f.stream, d.partial)
	}
	if d.open {
		d.text = append(append(d.text, d.separator()...), f.text...)
		d.multiline = d.multiline || !f.partial && pattern != nil && pattern.Match(d.text) // a first line in several parts
	} else {
		d.open, d.text, d.start, d.time = len(f.text) > 0, append(d.text[:0], f.text...), s.next, f.time
		d.multiline = starts || pattern != nil && s.joining[f.stream]
		if !d.open { // an empty line can begin a message too
			s.joining[f.stream] = d.multiline
		}
	}
	d.end, d.partial = end, f.partial
	if cut || !f.partial && !d.multiline {
		s.flush(f.stream, cut)
	}
	s.next = end
}

func (d *draft) separator() string {
	if d.partial {
		return ""
	}
	return "\n"
}

// flushDistant ends the drafts that would span too much if they reached an offset.
func (s *splitter) flushDistant(offset int64) {
	for i := range s.drafts {
		if d := &s.drafts[i]; d.open && offset-d.start > int64(s.maxSpan()) {
			s.flush(stream(i), d.partial)
		}
	}
}

// flush turns a stream's draft, if it has one, into records of at most maxLine bytes.
func (s *splitter) flush(of stream, continued bool) {
	d := &s.drafts[of]
	if !d.open {
		return
	}
	resume, text := s.cursor(), d.text
	s.joining[of] = continued && d.multiline
	if !continued {
		text = bytes.TrimRight(text, "\n")
	}
	from := len(s.bodies)
	s.bodies = append(s.bodies, text...)
	text, d.open = slices.Clip(s.bodies[from:]), false
	for piece := 0; len(text) > 0; piece++ {
		n := len(text)
		if n > s.maxLine {
			n = plain.characterStart(text, s.maxLine)
		}
		after := progress{offset: d.end}
		if n < len(text) {
			after = progress{d.start, piece + 1}
		}
		if stored := s.recovered[of]; d.start > stored.offset || d.start == stored.offset && piece >= stored.pieces {
			s.records = append(s.records, record{text[:n], d.start, piece, of, d.time, continued || n < len(text), after, resume})
		}
		text = text[n:]
	}
}

// cursor returns the position after all records so far.
func (s *splitter) cursor() cursor {
	c := cursor{Offset: s.next, Joining: s.joining}
	for i := range s.drafts {
		c.Ahead[i] = s.next
		if d := &s.drafts[i]; d.open {
			c.Ahead[i], c.Offset = d.start, min(c.Offset, d.start)
		}
	}
	for i := range c.Ahead {
		if c.Ahead[i] = max(c.Ahead[i], s.stored.Ahead[i]); c.Ahead[i] <= c.Offset || !s.source.Format.wrapped() {
			c.Ahead[i] = 0
		}
	}
	return c
}
