package web

import (
	"context"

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
	// Follow is ingest.Path.FollowReserving from the reader's position. deliver calls Pass for each message.
	Follow(ctx context.Context, reserve func(bytes int) error, deliver func(batch []message.Message) error) error
	// Pass moves the position past a message of the current batch, and returns its broker group, if it has one.
	Pass(m *message.Message) (broker string)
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
	r := &localReader{path: t.path, topic: topic, group: group}
	if group == "" && (from == "" || from == "last") {
		r.at, err = t.path.End(topic)
		return r, err
	}
	var seen ingest.Position
	resumes := from != "" && from != "first"
	if resumes {
		if seen, err = t.path.ParsePosition(from); err != nil {
			return nil, err
		}
	}
	if r.at, err = t.path.Resume(topic, group, seen); err == nil && resumes {
		err = r.noteMoves(seen)
	}
	return r, err
}

func (t localTopics) Commit(_ context.Context, _ ingest.Client, topic, group, position string) (bool, error) {
	at, err := t.path.ParsePosition(position)
	if err != nil {
		return false, err
	}
	return true, t.path.Commit(topic, group, at)
}

type localReader struct {
	path         *ingest.Path
	topic, group string
	at           ingest.Position
	jumps        []Jump
}

// noteMoves notes where a reader resumes elsewhere than it has asked for. seen is nil if its id is of another spool.
func (r *localReader) noteMoves(seen ingest.Position) error {
	end, err := r.path.End(r.topic)
	for id, to := range r.at[:min(len(r.at), len(end))] {
		switch {
		case seen == nil:
			r.jumps = append(r.jumps, Jump{Cause: JumpRestored, Queue: int32(id), From: -1, To: to})
		case id >= len(seen) || seen[id] == to:
		case seen[id] > end[id]:
			r.jumps = append(r.jumps, Jump{Cause: JumpRestored, Queue: int32(id), From: seen[id], To: to})
		default:
			r.jumps = append(r.jumps, Jump{Cause: JumpReset, Queue: int32(id), From: seen[id], To: to})
		}
	}
	return err
}

func (r *localReader) Follow(ctx context.Context, reserve func(int) error, deliver func([]message.Message) error) error {
	return r.path.FollowWith(ctx, r.topic, r.at, ingest.Follower{Reserve: reserve, Deliver: deliver, Moved: r.move})
}

// move implements ingest.Follower.Moved.
func (r *localReader) move(queue int32, from, to int64, jumped bool) {
	r.at = r.at.Behind(&message.Message{QueueID: queue, QueueOffset: to - 1})
	switch {
	case jumped && to > from:
		r.jumps = AddJump(r.jumps, Jump{Cause: JumpDeleted, Queue: queue, From: from, To: to})
	case jumped:
		r.jumps = AddJump(r.jumps, Jump{Cause: JumpRestored, Queue: queue, From: from, To: to})
	}
}

// TakeJumps implements JumpReporter.
func (r *localReader) TakeJumps() (jumps []Jump) {
	jumps, r.jumps = r.jumps, nil
	return jumps
}

func (r *localReader) Pass(m *message.Message) string {
	r.at = r.at.Behind(m)
	return ""
}

func (r *localReader) Position() string { return r.path.FormatPosition(r.at) }

func (r *localReader) Commit(context.Context) error { return r.path.Commit(r.topic, r.group, r.at) }

func (*localReader) Close() {}
