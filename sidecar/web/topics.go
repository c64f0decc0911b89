package web

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// Topics are where a Door reads messages and keeps the positions of groups: a sidecar's spool, or the brokers of a
// core. The Door has checked the client's rights before each call. A position is the id of an event.
type Topics interface {
	// Open returns a reader at from, which is "", "first", "last" or a position. group may be "".
	Open(ctx context.Context, c ingest.Client, topic, group, from string) (Reader, error)
	// Commit moves a group forward to a position. complete is false if some queues cannot be reached now.
	Commit(ctx context.Context, c ingest.Client, topic, group, position string) (complete bool, err error)
}

// A Reader reads one topic for one event stream. Its methods are called by one goroutine.
type Reader interface {
	// Follow is ingest.Path.Follow from the reader's position. deliver calls Pass for each message.
	Follow(ctx context.Context, reserve func(bytes int) error, deliver func(batch []message.Message) error) error
	// Pass moves the position past a message of the current batch, and returns its broker group, if it has one.
	Pass(m *message.Message) (broker string)
	// TakeJumps returns the jumps since its last call.
	TakeJumps() []Jump
	// Position returns the position after the messages that have been passed.
	Position() string
	// Commit moves the reader's group past the current batch.
	Commit(ctx context.Context) error
	// Close ends the reader's requests, and waits for that.
	Close()
}

// localTopics are those of a sidecar's spool.
type localTopics struct{ path *ingest.Path }

func (t localTopics) Open(_ context.Context, _ ingest.Client, topic, group, from string) (_ Reader, err error) {
	r := &localReader{localTopics: t, topic: topic, group: group}
	var start ingest.Position
	switch {
	case group == "" && (from == "" || from == "last"):
		start, err = t.path.End(topic)
	case from == "" || from == "first":
		start, err = t.path.Resume(topic, group, nil)
	default:
		start, err = r.resume(from)
	}
	r.at = t.positionAt(topic, start)
	return r, err
}

func (t localTopics) Commit(_ context.Context, _ ingest.Client, topic, group, position string) (bool, error) {
	given, valid, err := t.parse(topic, position)
	if err != nil {
		return false, err
	}
	if !slices.Equal(given, valid) {
		return false, protocol.Errorf(protocol.PullOffsetMoved, "the position belongs to messages that topic %s no longer has; connect again", topic)
	}
	return true, t.path.Commit(topic, group, given)
}

type localReader struct {
	localTopics
	topic, group string
	at           localPosition
	jumps        []Jump
}

// resume returns where a reader goes on that has the id of an event, and notes where that is a jump.
func (r *localReader) resume(id string) (ingest.Position, error) {
	given, valid, err := r.parse(r.topic, id)
	if err != nil {
		return nil, err
	}
	start, err := r.path.Resume(r.topic, r.group, valid)
	end, _ := r.path.End(r.topic) // Resume has its error
	for queue, to := range start[:min(len(start), len(end))] {
		switch {
		case given == nil:
			r.jumps = append(r.jumps, Jump{Cause: JumpRestored, Queue: int32(queue), From: -1, To: to})
		case queue >= len(given) || given[queue] == to:
		case valid[queue] > end[queue]:
			r.jumps = append(r.jumps, Jump{Cause: JumpRestored, Queue: int32(queue), From: given[queue], To: to})
		default:
			r.jumps = append(r.jumps, Jump{Cause: JumpReset, Queue: int32(queue), From: given[queue], To: to})
		}
	}
	return start, err
}

func (r *localReader) Follow(ctx context.Context, reserve func(int) error, deliver func([]message.Message) error) error {
	return r.path.Follow(ctx, r.topic, r.at.offsets, ingest.Follower{Reserve: reserve, Deliver: deliver, Moved: r.move})
}

// move implements ingest.Follower.Moved.
func (r *localReader) move(queue int32, from, to int64, jumped bool) {
	r.at.set(queue, to, r.path.StoreTime(r.topic, queue, to-1))
	switch {
	case jumped && to > from:
		r.jumps = AddJump(r.jumps, Jump{Cause: JumpDeleted, Queue: queue, From: from, To: to})
	case jumped:
		r.jumps = AddJump(r.jumps, Jump{Cause: JumpRestored, Queue: queue, From: from, To: to})
	}
}

// TakeJumps implements Reader.
func (r *localReader) TakeJumps() (jumps []Jump) {
	jumps, r.jumps = r.jumps, nil
	return jumps
}

func (r *localReader) Pass(m *message.Message) string {
	r.at.set(m.QueueID, m.QueueOffset+1, m.StoreTimestamp)
	return ""
}

func (r *localReader) Position() string { return r.format(r.at) }

func (r *localReader) Commit(context.Context) error {
	return r.path.Commit(r.topic, r.group, r.at.offsets)
}

func (*localReader) Close() {}
