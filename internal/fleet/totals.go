package fleet

// Totals are sums over a list of edges.
type Totals struct {
	Edges       int   `json:"edges"`
	Quiet       int   `json:"quiet"`
	Backlog     int64 `json:"backlog"`
	Gaps        int64 `json:"gaps"`
	DeadLetters int64 `json:"dead_letters"`
}

// Sum adds up the edges, as the fleet's metrics do.
func Sum(edges []Edge) Totals {
	t := Totals{Edges: len(edges)}
	for _, e := range edges {
		if e.State == Quiet {
			t.Quiet++
		}
		if e.isSummed() {
			t.Backlog, t.Gaps, t.DeadLetters = t.Backlog+e.Backlog, t.Gaps+e.Gaps, t.DeadLetters+e.DeadLetters
		}
	}
	return t
}

// isSummed is false for an unreported edge: its figures are old, and another broker may count it now.
func (e *Edge) isSummed() bool { return e.Figures != nil && e.State != Unreported }
