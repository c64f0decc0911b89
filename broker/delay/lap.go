package delay

import (
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/spool"
)

// A lap tells whether storing messages anew makes room. In a log that has hardly anything
// but messages that wait it does not: they would be written again and again, for nothing.
type lap struct {
	next   int64 // log offset up to which the log has been freed
	freed  int64 // bytes of the log that were freed since the lap began
	copied int64 // bytes that were stored anew since
	// inVain is set when the whole log was gone through without a gain. One file after the
	// other is then tried after a rest, or when many fewer messages wait.
	inVain  atomic.Bool
	last    time.Time
	waiting int64
}

const (
	// restInVain is how long nothing is stored anew after a try in vain.
	restInVain = 5 * time.Minute
	// A file is a gain when less than this part of it had to be stored anew.
	gainBelow = 0.75
)

// rests tells whether nothing is to be stored anew now, when so many messages wait.
func (l *lap) rests(waiting int64) bool {
	return l.inVain.Load() && time.Since(l.last) < restInVain && waiting > l.waiting/16*15
}

// end notes that the log is free of what waits before an offset. It counts bytes of records,
// not offsets, because segments may end early.
func (l *lap) end(log *spool.Spool, before, waiting int64) {
	begin, end, _ := log.Extent()
	l.freed, l.next = l.freed+log.RecordBytes(l.next, before), before
	gain := float64(l.copied) < gainBelow*float64(l.freed)
	if !gain && !l.inVain.Load() && l.freed < log.RecordBytes(begin, end) {
		return
	}
	l.inVain.Store(!gain)
	l.freed, l.copied, l.last, l.waiting = 0, 0, time.Now(), waiting
}
