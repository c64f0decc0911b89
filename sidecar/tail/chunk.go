package tail

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
)

// A chunk is a piece of a file's content. It starts with the bytes of the mark before the offset.
type chunk struct {
	data   []byte // without the zeros at its end
	at     int64  // offset of data
	atEnd  bool   // the file has no more data
	resume int64  // if the zeros after data are followed by more data, its offset
	damage error  // why a gzip file ends early
}

func (c *chunk) end() int64 { return c.at + int64(len(c.data)) }

// prepareSplitter sets the splitter up for a file.
func (d *Door) prepareSplitter(l *logFiles, f *file) {
	d.splitter.source, d.splitter.encoding = l.source, f.Encoding
	for of, r := range f.recovered {
		d.splitter.recovered[of] = r.stored
	}
}

// readChunk reads and verifies the content at the file's offset.
func (d *Door) readChunk(l *logFiles, f *file) (c chunk, err error) {
	if f.Offset == f.First.At && f.First.Len < len(utf8Mark) { // the byte order mark may have been incomplete
		first, _ := readAt(f.content(), make([]byte, len(utf8Mark)), f.Offset) // an error recurs below
		f.Encoding = detectEncoding(first, f.Encoding)
	}
	d.prepareSplitter(l, f)
	c.at = f.Offset - int64(f.Before.Len)
	size := d.splitter.window()
	if !f.Gzip {
		size = int(min(int64(size), max(f.verified.size-f.Offset, 0)))
	}
	size += f.Before.Len
	d.buffer = slices.Grow(d.buffer[:0], size)[:size]
	raw, err := readAt(f.content(), d.buffer, c.at)
	if errors.Is(err, errDamaged) {
		c.damage = err
	} else if err != nil {
		return c, err
	}
	if len(raw) < f.Before.Len || f.Before.Len > 0 && markOf(c.at, raw[:f.Before.Len]) != f.Before {
		f.truncated = true
		return c, errRaced
	}
	end := max(f.Encoding.align(c.at+int64(len(trimZeros(raw)))), f.Offset)
	c.data = raw[:min(int(end-c.at), len(raw))]
	c.atEnd = len(raw) < size || !f.Gzip && c.at+int64(size) >= f.verified.size
	if zeros := len(raw) - len(c.data); zeros > 0 && c.atEnd && !f.Gzip {
		f.padding = f.verified.size
	} else if !c.atEnd && len(c.data)-f.Before.Len < d.splitter.window()-4 {
		if err := d.crossZeros(f, &c); err != nil {
			return c, err
		}
	}
	return c, d.confirm(f, &c)
}

// crossZeros finds out whether the zeros after a chunk reach the end of the file. A preallocated file is
// searched only once for each size, and again when it is rotated.
func (d *Door) crossZeros(f *file, c *chunk) error {
	if f.padding == f.verified.size && !f.Rotated && int64(len(d.buffer)-len(c.data)) > markBytes {
		c.atEnd = true
		return nil
	}
	next, err := nextData(f.content(), c.end())
	if c.atEnd = next < 0; !c.atEnd {
		c.resume = next - next%int64(f.Encoding.width())
	} else if !f.Gzip {
		f.padding = f.verified.size
	}
	return ignoreDamage(err)
}

// confirm returns errRaced if the file was truncated before the chunk was read, or if zeros that would
// be passed have been overwritten since.
func (d *Door) confirm(f *file, c *chunk) error {
	if f.Gzip {
		return nil
	}
	if same, err := f.First.matches(f.handle); !same || err != nil {
		f.truncated = err == nil
		return cmp.Or(err, errRaced)
	}
	seen := d.buffer[f.Before.Len:len(c.data)]
	if c.resume > c.end() {
		seen = d.buffer[f.Before.Len : len(c.data)+f.Encoding.width()]
	}
	if bytes.IndexByte(seen, 0) < 0 {
		return nil
	}
	again, err := readAt(f.handle, make([]byte, len(seen)), f.Offset)
	if err == nil && !bytes.Equal(seen, again) {
		return errRaced
	}
	return err
}
