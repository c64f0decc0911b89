package httpapi

import (
	"bytes"
	"cmp"
	"iter"
	"net/url"
	"strconv"
	"time"
)

// This file reads InfluxDB's line protocol as far as it takes to find the timestamps.

// maxDatedBody bounds a body in which points get a time, before and after. InfluxDB accepts 25 MB by default.
const maxDatedBody = 16 << 20

// A line is a point, a comment or empty. A string field may contain line breaks.
type line struct {
	text     []byte // with its line break
	sections int    // 3 for a point with a timestamp, 2 for one without, 0 if it is no point
	end      int    // of the last section
	open     bool   // a quote or an escape would continue into whatever follows it
}

func (l line) lacksTime() bool { return l.sections == 2 && !l.open }

// lines yields all lines of a body.
func lines(body []byte) iter.Seq[line] {
	return func(yield func(line) bool) {
		for len(body) > 0 {
			l := firstLine(body)
			if !yield(l) {
				return
			}
			body = body[len(l.text):]
		}
	}
}

// firstLine splits as InfluxDB does: at unescaped spaces, and with quotes only in the values of fields.
func firstLine(text []byte) (l line) {
	n, between, inValue, quoted := 0, true, false, false
	for ; n < len(text) && (quoted || text[n] != '\n'); n++ {
		c := text[n]
		if !quoted && (c == ' ' || c == '\r' || c == '\t' && between) {
			between = between || c == ' '
			continue
		}
		if between {
			l.sections++
			between = false
		}
		switch {
		case c == '\\':
			n++
		case c == '"' && inValue:
			quoted = !quoted
		case !quoted && l.sections > 1 && (c == '=' || c == ','):
			inValue = c == '='
		}
		l.end = n + 1
	}
	l.text, l.open = text[:min(n+1, len(text))], quoted || n > len(text)
	if bytes.HasPrefix(bytes.TrimLeft(l.text, " \t"), []byte("#")) {
		l.sections = 0
	}
	return l
}

// The names of precisions in each version of the API. Version 1 takes those of the others for nanoseconds, unless a later
// server provides it. Version 3 recognizes nanoseconds by their size.
var (
	precisions1 = map[string]time.Duration{
		"": time.Nanosecond, "n": time.Nanosecond, "ns": time.Nanosecond,
		"u": time.Microsecond, "ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour,
	}
	precisions2 = map[string]time.Duration{
		"": time.Nanosecond, "ns": time.Nanosecond, "us": time.Microsecond, "ms": time.Millisecond, "s": time.Second,
	}
	precisions3 = map[string]time.Duration{
		"auto": time.Nanosecond, "nanosecond": time.Nanosecond, "microsecond": time.Microsecond, "millisecond": time.Millisecond, "second": time.Second,
	}
)

// Precision returns the unit of timestamps in a write to InfluxDB. It returns 0 for an unknown unit, and for any other URL.
func Precision(u *url.URL) time.Duration {
	if !isInfluxWrite(&Request{URL: u}) {
		return 0
	}
	name := u.Query().Get("precision")
	if influxPath.MatchString(u.Path) {
		return cmp.Or(precisions2[name], precisions3[name])
	}
	return precisions1[name]
}

// DatePoints returns a body in which the points without a timestamp have one, in the same Content-Encoding. It returns nil if
// there is no such point, or if the body is too large or cannot be decoded.
func DatePoints(encoding string, body []byte, at time.Time, precision time.Duration) []byte {
	plain := decode(encoding, body, maxDatedBody)
	stamp := strconv.AppendInt([]byte{' '}, at.UnixNano()/int64(precision), 10)
	var dated []byte
	copied, read := 0, 0
	for l := range lines(plain) {
		if l.lacksTime() {
			dated = append(append(dated, plain[copied:read+l.end]...), stamp...)
			copied = read + l.end
		}
		read += len(l.text)
		if len(dated)+len(plain)-copied > maxDatedBody {
			return nil
		}
	}
	if dated == nil {
		return nil
	}
	return Encode(encoding, append(dated, plain[copied:]...))
}
