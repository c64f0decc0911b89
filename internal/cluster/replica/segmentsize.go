package replica

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/spool"
)

// segmentSetting is the key of a master's segment size in Hello.Match.
const segmentSetting = "store.segment"

// adoptSegmentSize returns the offset at which a slave joins: the given one if its segments have the master's
// size, and otherwise wire.WantSeed, because a seed brings that size.
func adoptSegmentSize(offset int64, sp *spool.Spool, master *wire.Hello) (int64, error) {
	ours, theirs := strconv.FormatInt(sp.SegmentBytes(), 10), master.Match[segmentSetting]
	switch {
	case offset == wire.WantSeed || ours == theirs:
		return offset, nil
	case sp.End() == 0:
		return wire.WantSeed, nil
	}
	return 0, needsOperator("%s differs: this store has messages in segments of %s bytes, and the master's have %s; %s", segmentSetting, ours, theirs, resyncAdvice)
}
