package tail

import (
	"cmp"
	"iter"
	"path/filepath"
	"slices"
	"strings"
)

// Names never identify a file. They only tell which log a file with new content may belong to, and they
// order new rotations (order.go).

const (
	digits     = "0123456789"
	separators = ".-_"
)

// An affix is the part by which a file's name differs from the name of a live file.
type affix struct {
	text     string // such as ".1" or "-2026-03-01"
	after    int    // length of the rest of the name
	numbered bool   // a counter or date, not a word such as ".old" or ".tmp"
}

// affixes yields each live name of which a name could be a rotation or a temporary copy.
func affixes(name string) iter.Seq2[string, affix] {
	return func(yield func(string, affix) bool) {
		if isCompressed(name) {
			name = withoutCompression(name)
			if !yield(name, affix{numbered: true}) {
				return
			}
		}
		for from := 1; from < len(name); from++ {
			if !startsNumber(name, from) {
				continue
			}
			for to := from + 1; to <= len(name) && strings.IndexByte(digits+separators+"TZ:+", name[to-1]) >= 0; to++ {
				ends := to == len(name) || isSeparator(name[to]) && !isSeparator(name[to-1])
				if ends && !yield(name[:from]+name[to:], affix{name[from:to], len(name) - to, true}) {
					return
				}
			}
		}
		if ext := filepath.Ext(name); len(ext) > 1 && ext != name && !isDigit(ext[1]) {
			yield(strings.TrimPrefix(strings.TrimSuffix(name, ext), "."), affix{text: ext})
		}
	}
}

func startsNumber(name string, i int) bool {
	if isSeparator(name[i]) {
		return i+1 < len(name) && isDigit(name[i+1])
	}
	return isDigit(name[i]) && !isDigit(name[i-1]) && !isSeparator(name[i-1])
}

func isDigit(c byte) bool     { return '0' <= c && c <= '9' }
func isSeparator(c byte) bool { return strings.IndexByte(separators, c) >= 0 }

// sameScheme reports whether one rotation scheme could have made both affixes.
func (a affix) sameScheme(b affix) bool {
	if !a.numbered || !b.numbered || a.text == "" || b.text == "" {
		return a == b
	}
	return a.after == b.after && (a.text[0] == b.text[0] || isDigit(a.text[0]) && isDigit(b.text[0]))
}

// dated reports whether the affix has too many digits for a counter.
func (a affix) dated() bool {
	return len(a.text)-len(withoutDigits(a.text)) >= 6
}

// compareNatural compares strings with their numbers taken by value.
func compareNatural(a, b string) int {
	for a != "" && b != "" {
		n, m := len(a)-len(strings.TrimLeft(a, digits)), len(b)-len(strings.TrimLeft(b, digits))
		if n == 0 || m == 0 {
			n, m = 1, 1
		}
		if c := cmp.Or(cmp.Compare(n, m), strings.Compare(a[:n], b[:m])); c != 0 {
			return c
		}
		a, b = a[n:], b[m:]
	}
	return cmp.Compare(len(a), len(b))
}

// withoutDigits returns what the names of a series such as app-0301.log, app-0302.log have in common.
func withoutDigits(path string) string {
	dir, name := filepath.Split(path)
	return dir + strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' {
			return -1
		}
		return r
	}, name)
}

func isGzip(path string) bool { return filepath.Ext(path) == ".gz" }

func withoutCompression(path string) string {
	if isCompressed(path) {
		return strings.TrimSuffix(path, filepath.Ext(path))
	}
	return path
}

func isCompressed(path string) bool {
	return slices.Contains([]string{".gz", ".xz", ".bz2", ".zst", ".lz4", ".zip", ".Z"}, filepath.Ext(path))
}
