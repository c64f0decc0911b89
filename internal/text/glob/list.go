// Package glob finds the first of many patterns that matches a name, without trying them all.
package glob

import (
	"path"
	"slices"
	"strings"
)

// special has the characters that path.Match does not always take literally.
const special = `*?[]\`

// A List holds patterns of path.Match in order. The zero value is empty, and First is safe for concurrent use.
//
// A pattern can match only names with its literal start and end, so First tries only those that a name shares them with.
type List struct {
	patterns []string
	byEnds   map[ends][]int // ascending indexes of patterns
	lengths  []endLengths   // the distinct ones of the patterns with special characters
}

// ends are the texts before a pattern's first special character and after its last. Without one, start is all of it.
type ends struct{ start, end string }

type endLengths struct{ start, end int }

// Add appends a pattern.
func (l *List) Add(pattern string) {
	key := ends{start: pattern}
	if first := strings.IndexAny(pattern, special); first >= 0 {
		key = ends{pattern[:first], pattern[strings.LastIndexAny(pattern, special)+1:]}
		lengths := endLengths{len(key.start), len(key.end)}
		if !slices.Contains(l.lengths, lengths) {
			l.lengths = append(l.lengths, lengths)
		}
	}
	if l.byEnds == nil {
		l.byEnds = map[ends][]int{}
	}
	l.byEnds[key] = append(l.byEnds[key], len(l.patterns))
	l.patterns = append(l.patterns, pattern)
}

// First returns the first pattern that matches name and its index, which is -1 if there is none.
func (l *List) First(name string) (pattern string, index int) {
	index = l.firstBefore(len(l.patterns), ends{start: name}, name)
	for _, n := range l.lengths {
		if n.start+n.end <= len(name) {
			index = l.firstBefore(index, ends{name[:n.start], name[len(name)-n.end:]}, name)
		}
	}
	if index == len(l.patterns) {
		return "", -1
	}
	return l.patterns[index], index
}

// firstBefore returns the index of the first pattern with the given ends that matches name, or limit if that is lower.
func (l *List) firstBefore(limit int, key ends, name string) int {
	for _, i := range l.byEnds[key] {
		if i >= limit {
			break
		}
		if ok, _ := path.Match(l.patterns[i], name); ok { // a malformed pattern matches nothing
			return i
		}
	}
	return limit
}
