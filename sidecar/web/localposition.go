package web

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A localPosition is where a reader is in a topic of a sidecar's spool. A restored spool and a recreated topic give used
// offsets to new messages, so it has the store time of the message before each offset, or 0 if that is not known.
//
// Its text is that of the offsets, and then each time with a dot and a leading zero. Earlier releases take the times for
// offsets of queues that they do not have, and so still resume from it. Their own ids have no times.
type localPosition struct {
	offsets ingest.Position
	stored  []int64
}

var storeTimes = regexp.MustCompile(`(\.0\d+)*$`)

// positionAt returns offsets of a topic with their times.
func (t localTopics) positionAt(topic string, offsets ingest.Position) (at localPosition) {
	for queue, offset := range offsets {
		at.set(int32(queue), offset, t.path.StoreTime(topic, int32(queue), offset-1))
	}
	return at
}

func (at *localPosition) set(queue int32, offset, stored int64) {
	for len(at.offsets) <= int(queue) {
		at.offsets, at.stored = append(at.offsets, 0), append(at.stored, 0)
	}
	at.offsets[queue], at.stored[queue] = offset, max(stored, 0)
}

func (t localTopics) format(at localPosition) string {
	text := []byte(t.path.FormatPosition(at.offsets))
	for _, stored := range at.stored {
		text = strconv.AppendInt(append(text, ".0"...), stored, 10)
	}
	return string(text)
}

// parse returns the offsets in the text of a position, which are nil if it is of another spool. In valid, those of another
// history of their queue are beyond any end.
func (t localTopics) parse(topic, text string) (given, valid ingest.Position, err error) {
	times := storeTimes.FindString(text)
	given, err = t.path.ParsePosition(strings.TrimSuffix(text, times))
	valid = slices.Clone(given)
	for queue, digits := range strings.Split(times, ".")[1:] {
		claimed, _ := strconv.ParseInt(digits, 10, 64) // too many digits match no time
		if queue >= len(given) || claimed == 0 {
			continue
		}
		if stored := t.path.StoreTime(topic, int32(queue), given[queue]-1); stored > 0 && stored != claimed {
			valid[queue] = math.MaxInt64
		}
	}
	return given, valid, err
}
