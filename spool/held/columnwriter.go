package held

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A columnWriter makes the columnar form of blocks. Which values it finds, and which of them share a column, is no
// part of the format.
type columnWriter struct {
	columns [maxColumns][]byte
	last    [maxColumns]int64
	named   map[uint64]byte // columns, by a hash of the place of their values
	origins map[uint64]bool // hashes of the beginnings of unique keys
	steps   []byte

	record []byte // a copy of the current one, without what the reader fills in
	done   int    // how much of it the steps yield

	form, restored []byte
}

// encode returns the form of some records, which is valid until the next call. ok is false unless it yields exactly those bytes.
func (w *columnWriter) encode(records []byte) (form []byte, ok bool) {
	w.named, w.origins, w.steps = map[uint64]byte{}, map[uint64]bool{}, w.steps[:0]
	var v message.View
	var logEnd int64
	for rest := records; v.Reset(rest) == nil; rest = rest[v.Size():] {
		w.addRecord(&v, logEnd)
		logEnd = v.PhysicalOffset() + int64(v.Size())
	}
	used := w.columns[:min(len(w.named), maxColumns)]
	w.form = binary.AppendUvarint(w.form[:0], uint64(len(used)))
	for _, column := range used {
		w.form = binary.AppendUvarint(w.form, uint64(len(column)))
	}
	for i, column := range used {
		w.form = append(w.form, column...)
		w.columns[i], w.last[i] = column[:0], 0
	}
	w.form = append(w.form, w.steps...)
	w.restored, ok = appendRecords(w.restored[:0], w.form)
	return w.form, ok && len(w.form) <= maxFormBytes && bytes.Equal(w.restored, records)
}

func (w *columnWriter) addRecord(v *message.View, logEnd int64) {
	w.record, w.done = append(w.record[:0], v.Bytes()...), 0
	clear(w.record[:4])
	propertiesEnd := len(w.record)
	if v.HasCRC() {
		propertiesEnd -= message.CRCSuffixLen
		copy(w.record[propertiesEnd:], message.PropertyCRC32+"\x010000000000")
	}
	storeTimeAt := bornTimeAt + 16
	if v.SysFlag()&message.BornHostV6 != 0 {
		storeTimeAt += 12
	}
	w.addNumber(bodyCRCAt, 8, kindInt64, bodyCRCAt, int64(v.QueueID())) // which follows the CRC
	w.addNumber(queueOffsetAt, 8, kindInt64, queueOffsetAt, v.QueueOffset())
	w.addNumber(logOffsetAt, 8, kindInt64, logOffsetAt, v.PhysicalOffset()-logEnd)
	w.addNumber(bornTimeAt, 8, kindInt64, bornTimeAt, v.BornTimestamp())
	w.addNumber(storeTimeAt, 8, kindInt64, uint64(storeTimeAt), v.StoreTimestamp())
	at := propertiesEnd - len(v.Properties())
	if utf8.Valid(v.Body()) {
		w.addDecimals(max(at-len(v.Body())-len(v.Topic())-3, w.done), at-2)
	}
	for pair := range bytes.SplitSeq(v.Properties(), []byte{2}) {
		name, value, _ := bytes.Cut(pair, []byte{1})
		switch string(name) {
		case message.PropertyUniqueKey:
			w.addUniqueKey(at+len(name)+1, value, v.BodyCRC())
		case cargo.PropertyMark:
			w.addMark(at+len(name)+1, value)
		default:
			w.addDecimals(at, at+len(pair))
		}
		at += len(pair) + 1
	}
	w.addStep(len(w.record), 0, kindEnd, 0)
}

// addUniqueKey adds a key of 32 hexadecimal digits. If its beginning recurs, it ends with a time and a counter; see message.UniqueKeys.
// The line of a file has the CRC of its body in place of the time.
func (w *columnWriter) addUniqueKey(at int, key []byte, bodyCRC uint32) {
	var id [idBytes]byte
	if len(key) != 2*idBytes || len(bytes.TrimLeft(key, hexDigits)) > 0 {
		return
	}
	_, _ = hex.Decode(id[:], key) // the digits are valid
	if origin := xxhash.Sum64(id[:10]); !w.origins[origin] {
		w.origins[origin] = true
		w.addBytes(at, len(key), kindID, id[:])
		return
	}
	if word := binary.BigEndian.Uint32(id[10:]); word == bodyCRC {
		w.addStep(at+20, 8, kindBodyCRC, 0)
	} else {
		w.addNumber(at+20, 8, kindHex32, 0, int64(word))
	}
	w.addNumber(at+28, 4, kindHex16, 0, int64(binary.BigEndian.Uint16(id[14:])))
}

var markEncoding = base64.RawURLEncoding.Strict()

// addMark adds the mark of an input: a letter, markBytes in base 64, and a sequence number.
func (w *columnWriter) addMark(at int, mark []byte) {
	var raw [markBytes]byte
	digits := markEncoding.EncodedLen(markBytes)
	if len(mark) <= digits {
		return
	}
	n, err := markEncoding.Decode(raw[:], mark[1:][:digits])
	if err == nil && n == markBytes {
		w.addBytes(at+1, digits, kindMark, raw[:])
		w.addDecimals(w.done, at+len(mark))
	}
}

// addDecimals adds the numbers that begin a word in a part of the record. Numbers share a column if the same two texts precede them.
func (w *columnWriter) addDecimals(from, to int) {
	var before uint64
	for at := from; at < to; at++ {
		if !isDigit(w.record[at]) || at > from && (isDigit(w.record[at-1]) || isLetter(w.record[at-1])) {
			continue
		}
		var n int64
		end := at
		for ; end < min(to, at+int(maxDigits)) && isDigit(w.record[end]); end++ {
			n = 10*n + int64(w.record[end]-'0')
		}
		var width valueKind
		if w.record[at] == '0' && end-at > 1 || w.record[at-1] == '.' {
			width = valueKind(end - at)
		}
		text := xxhash.Sum64(w.record[max(from, at-8):at])
		w.addNumber(at, end-at, width, text^before<<1, n)
		at, from, before = end, end, text
	}
}

func isDigit(b byte) bool  { return '0' <= b && b <= '9' }
func isLetter(b byte) bool { return 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' }

func (w *columnWriter) addNumber(at, size int, kind valueKind, place uint64, n int64) {
	column := w.addStep(at, size, kind, place)
	w.columns[column], w.last[column] = binary.AppendVarint(w.columns[column], n-w.last[column]), n
}

func (w *columnWriter) addBytes(at, size int, kind valueKind, value []byte) {
	column := w.addStep(at, size, kind, 0)
	w.columns[column] = append(w.columns[column], value...)
}

// addStep adds the step for a value that has size bytes at a position of the record, and returns its column.
func (w *columnWriter) addStep(at, size int, kind valueKind, place uint64) byte {
	name := place<<8 | uint64(max(kind, maxDigits))
	column, ok := w.named[name]
	if !ok {
		column = byte(len(w.named) % maxColumns)
		w.named[name] = column
	}
	w.steps = append(binary.AppendUvarint(w.steps, uint64(at-w.done)), w.record[w.done:at]...)
	w.steps, w.done = append(w.steps, byte(kind), column), at+size
	return column
}
