package web

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/text/timespan"
)

// A query reads the parameters of a request, and keeps the first error.
type query struct {
	url.Values
	err error
}

// queryOf returns the query of a request. Unknown and repeated parameters are errors: a misspelt one must not pass for absent.
func queryOf(r *http.Request, known ...string) *query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &query{Values: values}
	if err != nil {
		q.fail("query: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(known, name) {
			q.fail("query parameter %.64q: known are %s", name, cmp.Or(strings.Join(known, ", "), "none"))
		} else if slices.Min(values[name]) != slices.Max(values[name]) {
			q.fail("%s is given with different values", name)
		}
	}
	return q
}

func (q *query) fail(format string, args ...any) { q.err = cmp.Or(q.err, invalid(format, args...)) }

// count returns a parameter from 1 to most.
func (q *query) count(name string, absent, most int) int {
	if !q.Has(name) {
		return absent
	}
	n, err := strconv.Atoi(q.Get(name))
	if err != nil || n < 1 || n > most {
		q.fail("%s: want a number from 1 to %d, have %.64q", name, most, q.Get(name))
	}
	return n
}

// duration returns a parameter from least to most.
func (q *query) duration(name string, absent, least, most time.Duration) time.Duration {
	if !q.Has(name) {
		return absent
	}
	d, err := timespan.Parse(q.Get(name))
	if err != nil || d < least || d > most {
		q.fail("%s: want a duration with its unit, from %v to %v; have %.64q", name, least, most, q.Get(name))
	}
	return d
}
