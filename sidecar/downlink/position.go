package downlink

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
)

// A position identifies an upstream message. The store time tells it apart from a later message
// that took the same offset after the upstream lost data. The zero value means no message.
//
// Each local record carries the position of its message, so the log tells where a downlink was, even after a crash
// between storing a message and acknowledging it upstream.
type position struct {
	offset int64 // RocketMQ queue offset or JetStream stream sequence
	stored int64 // upstream store time, in nanoseconds since 1970
}

func (p position) known() bool { return p != position{} }

// mark returns the mark that records p as the position in a source.
func (p position) mark(cursor landing.ID) landing.Mark {
	return landing.Mark{Kind: landing.Position, Cursor: cursor, Sequence: p.offset, Fingerprint: p.stored}
}

// numbers returns p as a checkpoint names it.
func (p position) numbers() [2]int64 { return [2]int64{p.offset, p.stored} }

// checkpoint returns the place right after the message.
func (p position) checkpoint() checkpoints.Checkpoint {
	if !p.known() {
		return checkpoints.Checkpoint{}
	}
	return checkpoints.Checkpoint{Next: p.offset + 1, Epoch: queueepoch.AfterStored(p.offset, time.Unix(0, p.stored).UnixMilli())}
}

// markOf returns the mark of a message from a source. One that is stored again after a reset gets a time that is a
// nanosecond later if its mark would otherwise bring the checkpoint of that reset back into force.
func (l *link) markOf(source string, p position) landing.Mark {
	if saved, _ := l.o.Checkpoints.Get(l.key, l.cursorOf(source)); saved.After == p.numbers() {
		p.stored++
	}
	return p.mark(l.cursorOf(source))
}

// storedCheckpoint returns where the store says that a source continues: at its checkpoint, or after a message that was
// stored since. subscribed is false if there is no checkpoint, or if the marks are lost.
func (l *link) storedCheckpoint(source string) (at checkpoints.Checkpoint, subscribed bool) {
	at, subscribed = l.o.Checkpoints.Get(l.key, l.cursorOf(source))
	if last := l.loggedPosition(l.cursorOf(source)); last.numbers() != at.After {
		logged := last.checkpoint()
		at.Next, at.Epoch, subscribed = logged.Next, logged.Epoch, subscribed && last.known()
	}
	return at, subscribed
}

// save makes a position durable, and must precede its acknowledgement. It writes a checkpoint only if the log does not
// tell the position. The log is flushed first, so a power cut leaves no checkpoint that passes a lost message.
func (l *link) save(ctx context.Context, source string, at checkpoints.Checkpoint) error {
	if err := l.flush(ctx); err != nil || l.o.Checkpoints == nil {
		return err
	}
	stored, subscribed := l.storedCheckpoint(source)
	sameEpoch := at.Consumer != 0 || stored.Epoch.End == at.Epoch.End && stored.Epoch.Stored == at.Epoch.Stored
	if !subscribed || !sameEpoch || stored.Next != at.Next || stored.Consumer != at.Consumer {
		at.After = l.loggedPosition(l.cursorOf(source)).numbers()
		at.Epoch.Reset = 0 // with an old number, the broker would send a restored edge to the group's offset
		l.o.Checkpoints.Set(l.key, l.cursorOf(source), at)
	}
	return l.o.Checkpoints.Flush()
}

// reportGap must precede the move that passes a gap. messages is 0 if their number is unknown.
func (l *link) reportGap(cause checkpoints.Cause, messages int64) {
	gap := checkpoints.Gap{Downlink: l.name, From: l.From, Cause: cause, Messages: messages, Filtered: !takesAllTags(l.Tags)}
	if cause == checkpoints.Replaced { // one problem for all topics
		gap.From = l.pattern
	}
	l.missed.Add(messages)
	l.log.Error("a downlink has found a gap; continuing after it", "gap", gap.String())
	if l.o.Checkpoints != nil {
		l.o.Checkpoints.Report(l.To, gap)
	}
}

// cursorOf names the position in one of the link's queues or streams.
func (l *link) cursorOf(source string) landing.ID {
	return landing.Name("downlink", l.Upstream, l.Group, l.From, source)
}

// loggedPosition returns the position of the last stored message with that cursor.
func (l *link) loggedPosition(cursor landing.ID) position {
	if l.o.Position == nil {
		return position{}
	}
	offset, stored, _ := l.o.Position(cursor)
	return position{offset, stored}
}

// loadPosition returns the position of the last message that was stored from one of the link's queues or streams.
func (l *link) loadPosition(source string) position {
	if p := l.loggedPosition(l.cursorOf(source)); p.known() || l.o.Dir == "" {
		return p
	}
	name := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", l.Upstream, l.Group, l.From, source))
	data, _ := os.ReadFile(filepath.Join(l.o.Dir, fmt.Sprintf("%x", name[:16]))) // without it, the upstream's position applies
	return decodePositionFile(data)
}

// decodePositionFile reads a file of release 72ff334: offset, store time and CRC-32. Those files were not synced, so
// a damaged one is no error.
func decodePositionFile(b []byte) position {
	if len(b) != 20 || binary.BigEndian.Uint32(b[16:]) != crc32.ChecksumIEEE(b[:16]) {
		return position{}
	}
	return position{offset: int64(binary.BigEndian.Uint64(b)), stored: int64(binary.BigEndian.Uint64(b[8:]))}
}
