package streams

import (
	"slices"
	"sort"
)

// maxSpans bounds spans: beyond it the lowest are forgotten, which errs towards "not acknowledged".
const maxSpans = 256

// A span is the offsets [from, to).
type span struct{ from, to int64 }

// spans are sorted, and neither overlap nor touch.
type spans []span

func (l spans) with(n span) spans {
	i := sort.Search(len(l), func(i int) bool { return l[i].to >= n.from })
	j := i
	for ; j < len(l) && l[j].from <= n.to; j++ {
		n = span{min(n.from, l[j].from), max(n.to, l[j].to)}
	}
	l = slices.Replace(l, i, j, n)
	return slices.Delete(l, 0, max(len(l)-maxSpans, 0))
}

// within is how many of the offsets [from, to) they have.
func (l spans) within(from, to int64) (n int64) {
	for _, s := range l {
		n += max(min(s.to, to)-max(s.from, from), 0)
	}
	return n
}

// since leaves out the offsets before one.
func (l spans) since(offset int64) spans {
	l = slices.DeleteFunc(l, func(s span) bool { return s.to <= offset })
	if len(l) > 0 {
		l[0].from = max(l[0].from, offset)
	}
	return l
}
