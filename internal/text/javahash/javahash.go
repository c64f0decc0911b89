// Package javahash computes Java's String.hashCode, which RocketMQ uses for tags, keys and queue selection.
package javahash

import (
	"encoding/binary"
	"unicode/utf8"
)

// Append returns the hash of a string that continues with text, given in UTF-8, if its beginning has the hash h.
// The empty string has the hash 0.
func Append(h int32, text []byte) int32 {
	const (
		nonASCII  = 0x8080808080808080
		evenBytes = 0x00FF00FF00FF00FF
		evenPairs = 0x0000FFFF0000FFFF
		power2    = 31 * 31
		power4    = power2 * power2
		power8    = power4 * power4 % (1 << 32)
	)
	// Eight ASCII bytes are hashed in parallel: as four pairs, then as two halves.
	for ; len(text) >= 8; text = text[8:] {
		word := binary.LittleEndian.Uint64(text)
		if word&nonASCII != 0 {
			break
		}
		pairs := (word&evenBytes)*31 + word>>8&evenBytes
		halves := (pairs&evenPairs)*power2 + pairs>>16&evenPairs
		h = int32(uint32(h)*power8 + uint32(halves)*power4 + uint32(halves>>32))
	}
	for i, b := range text {
		if b >= utf8.RuneSelf {
			return appendUTF16(h, text[i:])
		}
		h = 31*h + int32(b)
	}
	return h
}

// appendUTF16 hashes UTF-16 code units. A character beyond the basic plane has two.
func appendUTF16(h int32, text []byte) int32 {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		text = text[n:]
		if r > 0xFFFF {
			r -= 0x10000
			h = 31*h + (0xD800 + r>>10)
			r = 0xDC00 + r&0x3FF
		}
		h = 31*h + r
	}
	return h
}
