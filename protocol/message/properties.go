package message

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// The properties text: name 0x01 value 0x02, again and again (RocketMQ message
// model, "Properties encoding"). Old clients leave out the last 0x02.
const (
	nameSeparator = 0x01
	pairSeparator = 0x02
)

// indexSeparator returns the index of the first separator of either kind at or after i, or len(props).
// Names and values are short, so it tests eight bytes at a time instead of calling bytes.IndexByte.
func indexSeparator(props []byte, i int) int {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	for ; i+8 <= len(props); i += 8 {
		word := binary.LittleEndian.Uint64(props[i:])
		name, pair := word^(nameSeparator*ones), word^(pairSeparator*ones)
		if m := ((name-ones)&^name | (pair-ones)&^pair) & tops; m != 0 {
			return i + bits.TrailingZeros64(m)>>3
		}
	}
	for i < len(props) && props[i] != nameSeparator && props[i] != pairSeparator {
		i++
	}
	return i
}

// Property returns the value of a property, which aliases props, and whether
// it is there. Of several with one name the last counts. It does not allocate.
func Property(props []byte, name string) (value []byte, ok bool) {
	for len(props) > 0 {
		pair := props
		if i := bytes.IndexByte(props, pairSeparator); i >= 0 {
			pair, props = props[:i], props[i+1:]
		} else {
			props = nil
		}
		n := len(name)
		if n > 0 && len(pair) > n+1 && pair[n] == nameSeparator && string(pair[:n]) == name {
			value, ok = pair[n+1:], true
		}
	}
	return value, ok
}

// EachProperty calls f for every pair in the order of the text until f answers
// false. Duplicates are all passed: the last counts.
func EachProperty(props []byte, f func(name, value []byte) bool) {
	for from := 0; from < len(props); {
		nameEnd := indexSeparator(props, from)
		end := nameEnd
		for end < len(props) && props[end] != pairSeparator { // a value may contain name separators
			end = indexSeparator(props, end+1)
		}
		// A pair without a name or without a value is dropped.
		if from < nameEnd && nameEnd+1 < end && !f(props[from:nameEnd], props[nameEnd+1:end]) {
			return
		}
		from = end + 1
	}
}

// AppendProperty appends one pair to a properties text, after the separator
// that an old client may have left out. The caller makes sure that neither
// name nor value contains 0x01 or 0x02. A pair
// without name or value is not appended: no parser would see it.
func AppendProperty(dst []byte, name, value string) []byte {
	if name == "" || value == "" {
		return dst
	}
	if len(dst) > 0 && dst[len(dst)-1] != pairSeparator {
		dst = append(dst, pairSeparator)
	}
	dst = append(dst, name...)
	dst = append(dst, nameSeparator)
	dst = append(dst, value...)
	return append(dst, pairSeparator)
}

// AppendPropertiesWithout appends the pairs of props to dst, all but those of
// one name.
func AppendPropertiesWithout(dst, props []byte, name string) []byte {
	return AppendPropertiesIf(dst, props, func(n []byte) bool { return string(n) != name })
}

// AppendPropertiesIf appends the pairs of props to dst whose names are wanted.
func AppendPropertiesIf(dst, props []byte, wanted func(name []byte) bool) []byte {
	EachProperty(props, func(n, v []byte) bool {
		if wanted(n) {
			dst = append(dst, n...)
			dst = append(dst, nameSeparator)
			dst = append(dst, v...)
			dst = append(dst, pairSeparator)
		}
		return true
	})
	return dst
}

// ParseProperties returns the pairs as a map.
func ParseProperties(props []byte) map[string]string {
	m := make(map[string]string)
	EachProperty(props, func(name, value []byte) bool {
		m[string(name)] = string(value)
		return true
	})
	return m
}
