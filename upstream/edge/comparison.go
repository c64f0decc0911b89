package edge

// A Verdict is what a comparison says of a message.
type Verdict string

// The verdicts.
const (
	Equal       Verdict = "equal"       // upstream once, with the same fingerprint and body
	Transformed Verdict = "transformed" // upstream once, with the same fingerprint; the lane made its body
	Replayed    Verdict = "replayed"    // upstream by the replay of a dead letter or of a selection
	Filtered    Verdict = "filtered"    // not upstream, and the lane's present filter leaves it out
	Parked      Verdict = "parked"      // among the dead letters
	Dropped     Verdict = "dropped"     // given up, with a gap record

	// Only the comparison of a selection has these.
	Unchanged  Verdict = "unchanged"  // kept local by on_change
	Superseded Verdict = "superseded" // a newer one with its key has gone in its place
	Pending    Verdict = "pending"    // not forwarded yet

	Missing   Verdict = "missing"   // not upstream, for no known reason
	Doubled   Verdict = "doubled"   // a further copy upstream
	Different Verdict = "different" // in a run whose hashes differ

	Delayed Verdict = "delayed"  // not in its topic, and may wait upstream for its time
	Expired Verdict = "expired"  // older than all that the upstream still keeps
	Earlier Verdict = "earlier"  // from before the present epoch
	NotKept Verdict = "not-kept" // it, or another of its run, is gone from the spool
	Unasked Verdict = "unasked"  // its upstream cannot tell
)

// Wrong says that the two sides disagree.
func (v Verdict) Wrong() bool { return v == Missing || v == Doubled || v == Different }

// Failed says that the message should be upstream once, and is known not to be.
func (v Verdict) Failed() bool { return v.Wrong() || v == Parked || v == Dropped }

// Open says that the message could not be checked.
func (v Verdict) Open() bool {
	return v == Delayed || v == Expired || v == Earlier || v == NotKept || v == Unasked || v == Pending
}

// A Comparison is what both sides have of a range of one local queue.
type Comparison struct {
	Upstream string `json:"upstream"`
	Topic    string `json:"topic"`
	Queue    int32  `json:"queue"`
	From     int64  `json:"from"`    // what is before is no longer in the spool, or was not asked for
	To       int64  `json:"to"`      // the lane's cursor
	Pending  int64  `json:"pending"` // messages behind it

	Here     int64             `json:"here"`  // messages of the range in the spool
	There    int64             `json:"there"` // and upstream
	Counts   map[Verdict]int64 `json:"counts"`
	Findings []Finding         `json:"findings,omitempty"` // the first that are wrong or open
	Problems []string          `json:"problems,omitempty"` // why a side could not be read

	bridged int64 // local messages that follow the last finding
}

// A Finding is a range of queue offsets with one verdict.
type Finding struct {
	From    int64   `json:"from"`
	To      int64   `json:"to"`
	Verdict Verdict `json:"verdict"`
}

const maxFindings = 32

func (c *Comparison) note(offset int64, v Verdict) {
	c.Counts[v]++
	switch n := len(c.Findings); {
	case !v.Wrong() && !v.Open():
	case c.continues(offset) && c.Findings[n-1].Verdict == v:
		c.Findings[n-1].To, c.bridged = offset+1, 0
	case n < maxFindings/2, n < maxFindings && v.Wrong(): // open ones must not hide these
		c.Findings = append(c.Findings, Finding{offset, offset + 1, v})
		c.bridged = 0
	}
}

// bridge lets the last finding continue after a local message, which has no verdict.
func (c *Comparison) bridge(offset int64) {
	if c.continues(offset) {
		c.bridged++
	}
}

func (c *Comparison) continues(offset int64) bool {
	return len(c.Findings) > 0 && c.Findings[len(c.Findings)-1].To+c.bridged == offset
}
