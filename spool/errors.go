package spool

import (
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
)

// Reasons why a spool rejects messages. The errors of Append and Writable wrap one of them.
var (
	// ErrFull means that a limit is reached or the disk is full. It ends when space is freed.
	ErrFull = commitlog.ErrFull
	// ErrMaxBytes is the ErrFull of a store that has reached MaxBytes, as opposed to a full disk.
	ErrMaxBytes = commitlog.ErrMaxBytes
	// ErrDisk means that the disk rejects writes. It ends when writing is possible again.
	ErrDisk = commitlog.ErrDisk
	// ErrBroken means that a flush failed, so the content of the disk is unknown, or that another program has
	// removed or changed the log's files. Reads continue, but appends need a restart, which recovers.
	ErrBroken = commitlog.ErrBroken
	// ErrStalled means that an earlier write or flush has not finished within Options.StallLimit. It ends
	// when that does. Only Append returns it, and nothing was stored.
	ErrStalled = commitlog.ErrStalled
	// ErrClosed means that the spool is stopping or has stopped.
	ErrClosed = commitlog.ErrClosed
	// ErrFollower means that the spool has the role Follower. Append, Cursor and DeleteTopic return it.
	ErrFollower = commitlog.ErrFollower
)

// Errors of Batch.Add.
var (
	// ErrTooLarge means that the message exceeds MaxMessageBytes, or that its record or group does not fit into a segment.
	ErrTooLarge = commitlog.ErrTooLarge
	// ErrBadTopic means that the topic's name cannot be stored.
	ErrBadTopic = commitlog.ErrBadTopic
)

// Other errors.
var (
	// ErrNoBoundary means that no record begins at a log offset, or that the log ends before it.
	ErrNoBoundary = commitlog.ErrNoBoundary
	// ErrBadRaw means that the data given to AppendRaw does not continue the log. None of it was appended.
	ErrBadRaw = commitlog.ErrBadRaw
	// ErrGone means that a queue does not have the requested offsets.
	ErrGone = consumequeue.ErrGone
	// ErrInUse means that a topic came into use and was not deleted.
	ErrInUse = consumequeue.ErrInUse
	// ErrNoIndex means that the store has no key index.
	ErrNoIndex = keyindex.ErrNoIndex
)
