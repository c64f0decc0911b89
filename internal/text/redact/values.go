package redact

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

var (
	// commonText matches values that occur in texts by chance, such as a port or the user "sluice".
	commonText = regexp.MustCompile(`^(?s:.{0,5}|[a-z]{0,8})$`)
	// name matches the names of topics, upstreams and edges, which commands and links need as they are.
	name = regexp.MustCompile(`^[\w%|.-]*$`)
)

// Values are the expanded variables and the logins of all configurations that a process has read, since errors and log
// lines outlive a configuration. It is safe for concurrent use. A nil *Values has none, and ignores Add.
type Values struct {
	mu       sync.Mutex
	shownAs  map[string]string
	replacer atomic.Pointer[strings.Replacer]
}

// Add has value replaced with shownAs from now on, unless it is too common to be recognized.
func (v *Values) Add(value, shownAs string) {
	if v == nil || commonText.MatchString(value) {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.shownAs[value] != "" {
		return
	}
	if v.shownAs == nil {
		v.shownAs = map[string]string{}
	}
	quoted := strconv.Quote(value) // as in errors and log lines
	v.shownAs[value], v.shownAs[quoted[1:len(quoted)-1]] = shownAs, shownAs
	var pairs []string
	longestFirst := func(a, b string) int { return cmp.Compare(len(b), len(a)) }
	for _, known := range slices.SortedFunc(maps.Keys(v.shownAs), longestFirst) {
		pairs = append(pairs, known, v.shownAs[known])
	}
	v.replacer.Store(strings.NewReplacer(pairs...))
}

// Replace is the Filter that replaces the values. It leaves a string that is only a name, unless that is a setting's value.
func (v *Values) Replace(field, text string) string {
	if v == nil || v.replacer.Load() == nil {
		return text
	}
	replaced := v.replacer.Load().Replace(text)
	if replaced == text || field != "value" && name.MatchString(text) {
		return text
	}
	return replaced
}

// Withhold is the Filter that withholds quotations and replaces the values.
func (v *Values) Withhold(field, text string) string { return v.Replace(field, Quotes(text)) }
