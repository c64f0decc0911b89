package segment

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A state file's text is a JSON object whose first member is the CRC-32 of the
// whole text with eight zeros in its place:
//
//	{"crc32":"5d1f00c7","cursors":[…]}
const (
	crcBefore = `{"crc32":"`
	crcDigits = 8
)

var errStateCRC = errors.New("checksum does not match")

// EncodeState adds the checksum to a JSON object that has at least one member,
// and a line's end.
func EncodeState(object []byte) []byte {
	text := append([]byte(crcBefore+"00000000\","), object[1:]...)
	text = append(text, '\n')
	copy(text[len(crcBefore):], fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)))
	return text
}

// StreamState is EncodeState for a large object. members writes what is between its braces, the same
// on each call. The result writes the text, as for StateFile.SaveFrom.
func StreamState(members func(io.Writer) error) (write func(io.Writer) error, err error) {
	var sum uint32
	write = func(w io.Writer) error {
		if _, err := fmt.Fprintf(w, `%s%08x",`, crcBefore, sum); err != nil {
			return err
		}
		if err := members(w); err != nil {
			return err
		}
		_, err := io.WriteString(w, "}\n")
		return err
	}
	zeroed := crc32.NewIEEE()
	err = write(zeroed)
	sum = zeroed.Sum32()
	return write, err
}

// DecodeState reads what EncodeState made into v. Text without a checksum, as
// earlier versions wrote, is read as it is. Spaces behind it are room to grow into.
func DecodeState(text []byte, v any) error {
	text = bytes.TrimRight(text, " ")
	if bytes.HasPrefix(text, []byte(crcBefore)) && len(text) >= len(crcBefore)+crcDigits {
		zeroed := bytes.Clone(text)
		digits := zeroed[len(crcBefore) : len(crcBefore)+crcDigits]
		want := string(digits)
		copy(digits, "00000000")
		if fmt.Sprintf("%08x", crc32.ChecksumIEEE(zeroed)) != want {
			return errStateCRC
		}
	}
	return json.Unmarshal(text, v)
}
