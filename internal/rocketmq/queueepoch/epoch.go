// Package queueepoch is the epoch that a consumer's position carries beside its offset.
//
// An offset alone is ambiguous: a wiped or restored store, a recreated topic and a fail-over that lost the end of the
// log all give used offsets to new messages. An epoch names one history of a queue by the last message that the
// consumer has passed. That message is in the log, so the epoch survives restarts and fail-overs without a state
// file, and any replica can check it.
//
// The SDK sends the epoch in Field of pulls, commits and send-backs. Apache's broker ignores the field.
package queueepoch

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// Field has the text of an Epoch. In a pull response it is the epoch of the next offset.
	Field = "sluiceEpoch"
	// FieldRewind, with any value, lets a commit that has an epoch lower the group's offset.
	FieldRewind = "sluiceRewind"

	// RemarkDiverged is the remark of a redirected pull whose epoch is not the queue's.
	RemarkDiverged = "QUEUE_DIVERGED"
	// RemarkReset is the remark of a pull that an operator's reset has redirected. Apache's broker uses it too.
	RemarkReset = "OFFSET_RESET"
)

// An Epoch identifies the history of a queue up to an offset. The zero value agrees with every history.
type Epoch struct {
	End       int64 // queue offset after the identified message; 0 if there is none
	LogOffset int64 // of that message
	Stored    int64 // its store time in ms since 1970
	// Expired says that the message was no longer readable. LogOffset and Stored are then upper bounds.
	Expired bool
	// Reset is the number of the group's last offset reset that the consumer knows of, or 0 if it was never told one.
	Reset int64
}

// After returns the epoch of the position after a pulled message.
func After(m *message.Message) Epoch {
	return Epoch{End: m.QueueOffset + 1, LogOffset: m.PhysicalOffset, Stored: m.StoreTimestamp}
}

// unknownLogOffset is the LogOffset of an epoch that names its message by the store time alone.
const unknownLogOffset = math.MaxInt64

// AfterStored is After for a message whose log offset is not known. Release f62e4ff takes its time for an upper bound.
func AfterStored(offset, stored int64) Epoch {
	return Epoch{End: offset + 1, LogOffset: unknownLogOffset, Stored: stored, Expired: true}
}

// Identifies reports whether the message at offset End-1 is the one that e names.
func (e Epoch) Identifies(logOffset, stored int64) bool {
	if e.LogOffset == unknownLogOffset {
		return stored == e.Stored
	}
	if e.Expired {
		return logOffset <= e.LogOffset && stored <= e.Stored
	}
	return logOffset == e.LogOffset && stored == e.Stored
}

// Append appends the fields in their order, as decimal numbers joined by dots.
func (e Epoch) Append(dst []byte) []byte {
	expired := int64(0)
	if e.Expired {
		expired = 1
	}
	for _, n := range [...]int64{e.End, e.LogOffset, e.Stored, expired} {
		dst = append(strconv.AppendInt(dst, n, 10), '.')
	}
	return strconv.AppendInt(dst, e.Reset, 10)
}

func (e Epoch) String() string { return string(e.Append(make([]byte, 0, 64))) }

// Parse is the inverse of Append. It ignores further numbers, which a later release may add.
func Parse(text []byte) (Epoch, error) {
	var n [5]int64
	for i, rest := 0, text; i < len(n); i++ {
		var part []byte
		var err error
		part, rest, _ = bytes.Cut(rest, []byte("."))
		if n[i], err = strconv.ParseInt(string(part), 10, 64); err != nil || n[0] < 0 {
			return Epoch{}, fmt.Errorf("%.100q is not a queue epoch", text)
		}
	}
	return Epoch{End: n[0], LogOffset: n[1], Stored: n[2], Expired: n[3] != 0, Reset: n[4]}, nil
}

// Of returns the epoch in a request or response, if it has one. The error is a *protocol.Error.
func Of(cmd *protocol.Command) (epoch protocol.Opt[Epoch], err error) {
	text, ok := cmd.Fields.Get(Field)
	if !ok {
		return epoch, nil
	}
	e, err := Parse(text)
	if err != nil {
		return epoch, protocol.Errorf(protocol.InvalidParameter, "%s: %v", Field, err)
	}
	return protocol.Some(e), nil
}
