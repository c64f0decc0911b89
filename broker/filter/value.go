package filter

import (
	"bytes"
	"cmp"
	"math"
	"strconv"
	"strings"
)

// A value is what a part of an expression is for one message. The zero value is NULL.
type value struct {
	kind   kind
	field  bool  // it comes from the body
	number int64 // of integer and long; 1 is TRUE; the bits of a double
	text   []byte
}

type kind uint8

const (
	null kind = iota
	failed
	boolean
	integer // 32 bits: a text that is compared with one must be such a number
	long
	double
	text
)

func truthOf(b bool) value {
	if b {
		return value{kind: boolean, number: 1}
	}
	return value{kind: boolean}
}

// verdict is the value of a condition.
func (v *value) verdict() verdict {
	switch {
	case v.kind != boolean:
		return unknown
	case v.number == 1:
		return yes
	}
	return no
}

func (v *value) isNumber() bool { return v.kind == integer || v.kind == long || v.kind == double }

func (v *value) negated() value {
	switch v.kind {
	case failed:
		return *v
	case integer, long:
		return value{kind: v.kind, field: v.field, number: -v.number}
	case double:
		negative := floatValue(-v.float())
		negative.field = v.field
		return negative
	}
	return value{}
}

func floatValue(f float64) value { return value{kind: double, number: int64(math.Float64bits(f))} }

// float is the value of a number.
func (v *value) float() float64 {
	if v.kind == double {
		return math.Float64frombits(uint64(v.number))
	}
	return float64(v.number)
}

// compare orders two values, neither of them NULL, by the rules of Apache's broker: a
// text becomes what it is compared with, of two kinds of numbers the one that holds
// more counts, and what cannot be compared comes first. ok is false when a text is no
// such value, or stands to the right of TRUE or FALSE.
func compare(a, b *value) (order int, ok bool) {
	if a.kind != b.kind {
		var converted value
		switch {
		case a.kind == text:
			converted = a.as(b.kind)
			a = &converted
		case b.kind == text && a.kind != boolean:
			converted = b.as(a.kind)
			b = &converted
		case b.kind == text:
			return 0, false
		case a.kind == boolean || b.kind == boolean:
			return -1, true
		}
	}
	switch {
	case a.kind == failed || b.kind == failed:
		return 0, false
	case a.kind == text:
		return bytes.Compare(a.text, b.text), true
	case a.kind == double || b.kind == double:
		return orderFloats(a.float(), b.float()), true
	}
	return cmp.Compare(a.number, b.number), true
}

// orderFloats is Java's order: not-a-number comes last and equals itself, and -0 is
// less than 0.
func orderFloats(a, b float64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	case a == b && a != 0:
		return 0
	}
	rank := func(f float64) int {
		switch {
		case math.IsNaN(f):
			return 2
		case math.Signbit(f):
			return 0
		}
		return 1
	}
	if a == 0 && b == 0 || math.IsNaN(a) || math.IsNaN(b) {
		return rank(a) - rank(b)
	}
	return 0
}

// as reads a text as a value of another kind.
func (v *value) as(k kind) value {
	switch k {
	case boolean:
		return truthOf(len(v.text) == 4 && strings.EqualFold(string(v.text), "true"))
	case integer, long:
		bits := 64
		if k == integer {
			bits = 32
		}
		if n, ok := parseInteger(v.text, bits); ok {
			return value{kind: k, number: n}
		}
	case double:
		if f, ok := parseFloat(v.text); ok {
			return floatValue(f)
		}
	}
	return value{kind: failed}
}

// parseInteger reads a decimal number of at most so many bits.
func parseInteger(s []byte, bits int) (int64, bool) {
	negative := false
	if len(s) > 0 && (s[0] == '-' || s[0] == '+') {
		negative, s = s[0] == '-', s[1:]
	}
	limit := uint64(1) << (bits - 1) // one less for positive numbers
	n := uint64(0)
	for _, c := range s {
		if !isDigit(c) || n > limit/10 {
			return 0, false
		}
		n = n*10 + uint64(c-'0')
	}
	if len(s) == 0 || n > limit || n == limit && !negative {
		return 0, false
	}
	if negative {
		return -int64(n), true
	}
	return int64(n), true
}

// parseFloat reads a number in any form that Java reads: with white space around it and
// a letter for its type behind it.
func parseFloat(s []byte) (float64, bool) {
	for len(s) > 0 && s[0] <= ' ' {
		s = s[1:]
	}
	for len(s) > 0 && s[len(s)-1] <= ' ' {
		s = s[:len(s)-1]
	}
	digits, sign := s, 1
	if len(s) > 0 && (s[0] == '-' || s[0] == '+') {
		digits = s[1:]
		if s[0] == '-' {
			sign = -1
		}
	}
	switch string(digits) {
	case "NaN":
		return math.NaN(), true
	case "Infinity":
		return math.Inf(sign), true
	}
	n := floatLen(digits)
	if n == 0 {
		return 0, false
	}
	if rest := digits[n:]; len(rest) > 1 || len(rest) == 1 && rest[0]|0x20 != 'f' && rest[0]|0x20 != 'd' {
		return 0, false
	}
	f, err := strconv.ParseFloat(string(s[:len(s)-len(digits)+n]), 64)
	return f, err == nil || math.IsInf(f, 0)
}

// floatLen is the length of the number without sign that s begins with.
func floatLen(s []byte) int {
	if len(s) > 2 && s[0] == '0' && s[1]|0x20 == 'x' {
		return hexFloatLen(s)
	}
	whole := span(s, isDigit)
	n, fraction := whole, 0
	if n < len(s) && s[n] == '.' {
		fraction = span(s[n+1:], isDigit)
		n += 1 + fraction
	}
	if whole+fraction == 0 {
		return 0
	}
	return n + exponent(s[n:])
}

// hexFloatLen is the same for 0x1.8p3, whose exponent must be there.
func hexFloatLen(s []byte) int {
	isHex := func(c byte) bool { return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'f' }
	n := 2 + span(s[2:], isHex)
	count := n - 2
	if n < len(s) && s[n] == '.' {
		fraction := span(s[n+1:], isHex)
		count += fraction
		n += 1 + fraction
	}
	if count == 0 || n+1 >= len(s) || s[n]|0x20 != 'p' {
		return 0
	}
	n++
	if s[n] == '+' || s[n] == '-' {
		n++
	}
	if digits := span(s[n:], isDigit); digits > 0 {
		return n + digits
	}
	return 0
}
