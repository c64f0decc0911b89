package fleet

// Totals are sums over a list of edges.
type Totals struct {
	Edges       int   `json:"edges"`
	Attention   int   `json:"attention"` // edges that need it
	Undelivered int64 `json:"undelivered"`
	// Unreported counts the edges of whose messages this broker knows nothing, mostly because they report to another.
	Unreported int `json:"unreported,omitempty"`
	// Causes count the edges that need attention by their first problem, the most urgent first.
	Causes []Cause `json:"causes"`
}

// A Cause is the first problem of some edges.
type Cause struct {
	Code  string `json:"code"`
	Level Level  `json:"level"`
	Edges int    `json:"edges"`
}

// codeOther is the cause of edges whose first problem is not in reasons. Edges choose their codes, so these
// must not become labels of a metric.
const codeOther = "other"

// Cause returns the code under which Totals count the edge, or "" if it needs no attention.
func (a *Assessment) Cause() string {
	if !a.NeedsAttention() {
		return ""
	}
	if _, known := reasonIndex[a.Problems[0].Code]; !known {
		return codeOther
	}
	return a.Problems[0].Code
}

// Sum adds up a result of Triage.
func Sum(edges []Assessment) Totals {
	t := Totals{Edges: len(edges), Causes: []Cause{}}
	for i := range edges {
		e := &edges[i]
		if e.isSummed() {
			t.Undelivered += e.Undelivered
		} else if e.State == Unreported {
			t.Unreported++
		}
		if e.NeedsAttention() {
			t.addCause(e.Cause(), e.Problems[0].Level)
		}
	}
	return t
}

func (t *Totals) addCause(code string, level Level) {
	if n := len(t.Causes); n == 0 || t.Causes[n-1].Code != code || t.Causes[n-1].Level != level {
		t.Causes = append(t.Causes, Cause{Code: code, Level: level})
	}
	t.Causes[len(t.Causes)-1].Edges++
	t.Attention++
}

// isSummed is false for an unreported edge whose figures are old: another broker may count it now.
func (e *Edge) isSummed() bool { return e.Figures != nil && (e.State != Unreported || e.Restored) }
