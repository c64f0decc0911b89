package refusal

import "time"

// The numbers of the experiment. They are fixed, because a wrong verdict is cheap: its dead letter is kept and reported.
const (
	// repeatFor is how long a message is repeated before a later one may overtake it.
	repeatFor = 10 * time.Second
	// carefulFor replaces it, with attempts that are carefulPause apart, at a server that is flaky or has a time window.
	carefulFor, carefulPause = 30 * time.Second, time.Second
	// carefulAttempts is the least number of those at a flaky server. Each may fail by chance, however long it takes.
	carefulAttempts = 12
	// confirmFor is how long it is repeated after a later one has got through.
	confirmFor = 2 * time.Second
	// minAttempts is the least number of attempts in each of those periods, however slow they are.
	minAttempts = 2
	// The pause between two attempts is half the time for which they have failed, within these bounds.
	minPause, maxPause = 500 * time.Millisecond, 20 * time.Second
	// quotaFor is how long a request for a pause is taken at its word after waiting has helped a message.
	quotaFor = 20 * time.Second
	// memory is how long a witness, a verdict or a recovery counts.
	memory = time.Minute
	// The first round has up to firstProbes, which all queues of an upstream share. Later rounds have one.
	firstProbes = 16
	// nearProbes are tried one by one. After them the distance grows exponentially, by a factor of two.
	nearProbes = 4
	// After longRun messages in a row are set aside, the end of the run is found by halving, and the rest becomes a bundle.
	longRun = 16
	// A witness may be one success in an outage. If it has overtaken more than maxTrusted, it convicts only longRun of them,
	// and a second one is needed. One of the first round suffices if it is the last message of its queue.
	maxTrusted = 2 * longRun
)
