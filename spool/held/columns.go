package held

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"strconv"

	"github.com/sluicemq/sluice/protocol/message"
)

// Small records differ mainly in checksums, counters and measurements, which zstd cannot predict. The columnar form
// leaves out the checksums, and moves the other values into columns, so that the remaining text repeats:
//
//	number of columns | length of each | columns | steps
//	step    length of a text | text | kind 1 | column 1
//
// Counts and lengths are unsigned varints. A step yields its text, and then the next value of its column. A number
// is stored as a signed varint: its difference from the previous number of its column.

// A valueKind says how a step writes its value. The kinds up to maxDigits are decimal numbers, padded with zeros to that width.
type valueKind byte

const (
	maxDigits   valueKind = 18 + iota
	kindInt64             // a number in 8 bytes
	kindHex16             // a number in 4 hexadecimal digits
	kindHex32             // a number in 8 hexadecimal digits
	kindID                // idBytes of the column, in hexadecimal
	kindMark              // markBytes of the column, in base 64
	kindBodyCRC           // no value: the CRC of the record's body in 8 hexadecimal digits
	kindEnd               // no value: the record ends here
)

const (
	maxColumns         = 256
	idBytes, markBytes = 16, 32
	hexDigits          = "0123456789ABCDEF"

	// Positions in a record.
	bodyCRCAt, queueOffsetAt, logOffsetAt, bornTimeAt = 8, 20, 28, 40
)

// A columnReader turns the columnar form back into records.
type columnReader struct {
	columns [maxColumns][]byte
	last    [maxColumns]int64
	crcAt   int // where the current record has its kindBodyCRC in the output, or 0
	invalid bool
}

// appendRecords appends the records of a columnar form. ok is false if that is malformed, or yields more than blockBytes.
func appendRecords(dst, form []byte) (records []byte, ok bool) {
	var r columnReader
	var lengths [maxColumns]uint64
	count := min(r.uvarint(&form), maxColumns)
	for i := range count {
		lengths[i] = r.uvarint(&form)
	}
	for i := range count {
		r.columns[i] = r.take(&form, lengths[i])
	}
	var logEnd int64
	for start := len(dst); len(form) > 0; {
		dst = append(dst, r.take(&form, r.uvarint(&form))...)
		step := r.take(&form, 2)
		if r.invalid || len(dst) > blockBytes {
			return nil, false
		}
		if kind := valueKind(step[0]); kind != kindEnd {
			dst = r.appendValue(dst, kind, step[1])
			continue
		}
		logEnd, start = r.complete(dst, start, logEnd), len(dst)
	}
	return dst, !r.invalid
}

// complete fills in the size, the checksums and the log offset of the record at dst[start:]. The steps give that offset
// as a distance from logEnd. It returns the log offset after the record.
func (r *columnReader) complete(dst []byte, start int, logEnd int64) int64 {
	record := dst[start:]
	if len(record) >= bodyCRCAt {
		binary.BigEndian.PutUint32(record, uint32(len(record)))
	}
	var v message.View
	if v.Reset(record) != nil {
		r.invalid = true
		return 0
	}
	binary.BigEndian.PutUint32(record[bodyCRCAt:], crc32.ChecksumIEEE(v.Body())&math.MaxInt32)
	if r.crcAt >= len(dst)-len(v.Properties())-message.CRCSuffixLen {
		appendHex(dst[:r.crcAt], int64(v.BodyCRC()), 8)
	}
	r.crcAt = 0
	message.Seal(record, v.QueueOffset(), logEnd+v.PhysicalOffset(), v.StoreTimestamp())
	return v.PhysicalOffset() + int64(len(record))
}

func (r *columnReader) appendValue(dst []byte, kind valueKind, column byte) []byte {
	from := &r.columns[column]
	switch kind {
	case kindID:
		for _, b := range r.take(from, idBytes) {
			dst = appendHex(dst, int64(b), 2)
		}
		return dst
	case kindMark:
		return base64.RawURLEncoding.AppendEncode(dst, r.take(from, markBytes))
	case kindBodyCRC:
		r.crcAt = len(dst)
		return appendHex(dst, 0, 8)
	case kindInt64:
		return binary.BigEndian.AppendUint64(dst, uint64(r.number(column)))
	case kindHex16:
		return appendHex(dst, r.number(column), 4)
	case kindHex32:
		return appendHex(dst, r.number(column), 8)
	default:
		n := r.number(column)
		for rest := n / 10; kind > 1; rest, kind = rest/10, kind-1 {
			if rest == 0 {
				dst = append(dst, '0')
			}
		}
		return strconv.AppendInt(dst, n, 10)
	}
}

func appendHex(dst []byte, n int64, digits int) []byte {
	for shift := 4 * (digits - 1); shift >= 0; shift -= 4 {
		dst = append(dst, hexDigits[n>>shift&15])
	}
	return dst
}

func (r *columnReader) number(column byte) int64 {
	zigzag := r.uvarint(&r.columns[column])
	r.last[column] += int64(zigzag>>1) ^ -int64(zigzag&1)
	return r.last[column]
}

func (r *columnReader) uvarint(from *[]byte) uint64 {
	n, size := binary.Uvarint(*from)
	*from, r.invalid = (*from)[max(size, 0):], r.invalid || size <= 0
	return n
}

func (r *columnReader) take(from *[]byte, n uint64) (taken []byte) {
	if n > uint64(len(*from)) {
		r.invalid = true
		return nil
	}
	taken, *from = (*from)[:n], (*from)[n:]
	return taken
}
