package broker

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A receiptForm is the JSON response to one ordinary message, cut around the four values that differ
// between messages: the opaque, the log offset in the message id, the queue id and the queue offset.
// Filling it in is several times faster than encoding each field.
type receiptForm [5][]byte

// receiptForms has a form for each level, for requests without and with a sequence number.
type receiptForms [protocol.LevelUpstream + 1]struct{ plain, numbered receiptForm }

func (s *sender) newReceiptForms() *receiptForms {
	var forms receiptForms
	for level := range protocol.Level(len(forms)) {
		forms[level].plain, forms[level].numbered = s.newReceiptForm(false, level), s.newReceiptForm(true, level)
	}
	return &forms
}

// newReceiptForm cuts a sample from appendReceipt, so the two cannot differ.
func (s *sender) newReceiptForm(numbered bool, level protocol.Level) (form receiptForm) {
	const opaque, logOffset, queueID, queueOffset = 1111111111, 0x2222222222222222, 333333333, 444444444
	sample := receipt{
		owed:   &owed{opaque: opaque, queueID: queueID, numbered: numbered},
		offset: queueOffset, ids: message.AppendOffsetID(nil, s.storeHost, logOffset),
	}
	rest := s.appendReceipt(nil, sample, protocol.Success, level)
	form[0], rest, _ = bytes.Cut(rest, []byte(strconv.Itoa(opaque)))
	values := [...][]byte{appendHex64(nil, logOffset), []byte(strconv.Itoa(queueID)), []byte(strconv.Itoa(queueOffset))}
	for i := len(values) - 1; i >= 0; i-- { // from the end, because the host in the id may contain any digits
		at := bytes.LastIndex(rest, values[i])
		rest, form[i+2] = rest[:at], rest[at+len(values[i]):]
	}
	form[1] = rest
	return form
}

// of returns the form for the response to o, or nil if that needs appendReceipt.
func (f *receiptForms) of(o *owed, level protocol.Level) *receiptForm {
	switch {
	case o.coding != protocol.JSON, o.count != 1, o.repeated() > 0, o.moved, o.recall != "", o.mapping != nil, o.transaction[1] > o.transaction[0]:
		return nil
	case o.numbered:
		return &f[level].numbered
	}
	return &f[level].plain
}

func (f *receiptForm) append(dst []byte, o *owed, logOffset, queueOffset int64) []byte {
	start := len(dst)
	dst = strconv.AppendInt(append(dst, f[0]...), int64(o.opaque), 10)
	dst = appendHex64(append(dst, f[1]...), uint64(logOffset))
	dst = strconv.AppendInt(append(dst, f[2]...), int64(o.queueID), 10)
	dst = strconv.AppendInt(append(dst, f[3]...), queueOffset, 10)
	dst = append(dst, f[4]...)
	// The frame begins with its length and that of its header.
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	binary.BigEndian.PutUint32(dst[start+4:], uint32(len(dst)-start-8))
	return dst
}

// appendHex64 appends 16 upper-case hexadecimal digits.
func appendHex64(dst []byte, v uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, hexDigits(uint32(v>>32))), hexDigits(uint32(v)))
}

// hexDigits spreads the eight nibbles of v over eight bytes, and turns them into digits in parallel.
func hexDigits(v uint32) uint64 {
	const ones = 0x0101010101010101
	x := uint64(v)
	x = (x | x<<16) & 0x0000FFFF0000FFFF
	x = (x | x<<8) & 0x00FF00FF00FF00FF
	x = (x | x<<4) & (0x0F * ones)
	letters := (x + 6*ones) >> 4 & ones
	return x + '0'*ones + letters*('A'-'9'-1)
}
