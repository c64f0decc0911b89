package storestatus

// A Verdict sums up a report in one word.
type Verdict string

// The verdicts, from the best to the worst.
const (
	OK       Verdict = "ok"
	Degraded Verdict = "degraded" // there are problems, and the spool takes messages unless it is a slave's
	Standby  Verdict = "standby"  // a slave that follows its master
	Refusing Verdict = "refusing" // the spool takes no messages
	Stuck    Verdict = "stuck"    // the process does not get on, and should be restarted
)
