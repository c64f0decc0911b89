package held

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	writeBytes = 256 << 10
	// syncBytes bounds what is written and not synced: flushes of the log may have to wait for it.
	syncBytes = 4 << 20
)

// A Source calls add with records in the order of the log, until that returns false.
type Source func(add func(*message.View) bool) error

// A writer fills one file, or only measures it.
type writer struct {
	file            File         // as announced
	out             segment.File // nil to measure
	index, buffered []byte
	count, bytes    int64 // of the records so far
	written, synced int64 // bytes after the index
	err             error

	encoder     *blockEncoder // nil without compression
	block       []byte        // the records of the next block
	first, last int64         // log offsets of those
}

// Measure returns the file that Put would make of some records in the log range [from, to).
func Measure(from, to int64, compress bool, records Source) (File, error) {
	w := &writer{file: File{From: from, To: to, Columnar: compress}}
	return w.run(compress, records)
}

// write fills out with the records of f, durably, and returns f with its real compressed size.
func write(out segment.File, f File, records Source) (File, error) {
	w := &writer{file: f, out: out, index: make([]byte, 0, f.indexLen())}
	written, err := w.run(f.Compressed > 0, records)
	if err != nil {
		return f, err
	}
	if written.Bytes != f.Bytes {
		return f, fmt.Errorf("%d bytes of records, where %d were counted", written.Bytes, f.Bytes)
	}
	if _, err := out.WriteAt(w.index, 0); err != nil {
		return f, err
	}
	return written, out.Sync()
}

func (w *writer) run(compress bool, records Source) (File, error) {
	if compress {
		w.encoder = newEncoder(w.file.Columnar)
	}
	err := records(w.add)
	w.endBlock()
	w.flush()
	f := File{From: w.file.From, To: w.file.To, Bytes: w.bytes}
	if compress {
		f.Records, f.Compressed, f.Columnar = w.count, w.written, w.file.Columnar
	}
	return f, errors.Join(err, w.err)
}

func (w *writer) add(v *message.View) bool {
	if len(w.block)+v.Size() > blockBytes {
		w.endBlock()
	}
	if len(w.block) == 0 {
		w.first = v.PhysicalOffset()
	}
	w.count, w.bytes, w.last = w.count+1, w.bytes+int64(v.Size()), v.PhysicalOffset()
	for w.out != nil && int64(len(w.index)/w.file.entryLen())*w.file.stride() < w.bytes {
		w.index = appendEntry(w.index, w.first, w.position())
		w.index = append(w.index, make([]byte, w.file.entryLen()-entryLen)...)
	}
	if w.encoder != nil {
		w.block = append(w.block, v.Bytes()...)
	} else if w.out != nil {
		w.buffered = append(w.buffered, v.Bytes()...)
	}
	if len(w.buffered) >= writeBytes {
		w.flush()
	}
	return w.err == nil
}

// position returns where the next record or block begins.
func (w *writer) position() int64 { return w.written + int64(len(w.buffered)) }

func (w *writer) endBlock() {
	if len(w.block) > 0 {
		w.buffered = appendBlock(w.buffered, w.encoder, w.block, w.last, w.position())
		if w.out != nil && w.file.Columnar {
			addToFilter(w.index[len(w.index)-filterLen:], w.block)
		}
		w.block = w.block[:0]
	}
}

func (w *writer) flush() {
	data, at := w.buffered, w.file.indexLen()+w.written
	w.written, w.buffered = w.position(), w.buffered[:0]
	if w.out == nil || w.err != nil {
		return
	}
	_, w.err = w.out.WriteAt(data, at)
	if w.err == nil && w.written-w.synced >= syncBytes {
		w.synced, w.err = w.written, w.out.Sync()
	}
}
