package web

import "slices"

// A Jump is a move of a reader's position in a queue that the reader has not made by reading.
type Jump struct {
	Cause  JumpCause `json:"cause"`
	Broker string    `json:"broker,omitempty"` // at a core, the broker group of the queue
	Queue  int32     `json:"queue"`
	From   int64     `json:"from"` // the offset that would have been next; -1 if that was in another spool
	To     int64     `json:"to"`
}

// A JumpCause says why a position has moved.
type JumpCause string

// The causes of a jump.
const (
	JumpDeleted  JumpCause = "deleted"  // the messages in between are gone
	JumpReset    JumpCause = "reset"    // an operator has moved the group
	JumpRestored JumpCause = "restored" // the store has lost messages that the reader had, and others have their offsets
)

// AddJump appends a jump, or extends an earlier one of the same queue and cause. So a list stays short while no message comes.
func AddJump(jumps []Jump, j Jump) []Jump {
	i := slices.IndexFunc(jumps, func(other Jump) bool {
		return other.Broker == j.Broker && other.Queue == j.Queue && other.Cause == j.Cause
	})
	if i < 0 {
		return append(jumps, j)
	}
	jumps[i].To = j.To
	return jumps
}
