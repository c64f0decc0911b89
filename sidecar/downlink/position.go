package downlink

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// positionMark returns the mark that records p as the position in a source. Each local record carries one, so the log
// tells where a downlink was, even after a crash between storing a message and acknowledging it upstream.
func positionMark(cursor landing.ID, p fetch.Position) landing.Mark {
	return landing.Mark{Kind: landing.Position, Cursor: cursor, Sequence: p.Offset, Fingerprint: p.Stored}
}

// numbers returns p as a checkpoint names it.
func numbers(p fetch.Position) [2]int64 { return [2]int64{p.Offset, p.Stored} }

// markOf returns the mark of a message from a source. One that is stored again after a reset gets a time that is a
// nanosecond later if its mark would otherwise bring the checkpoint of that reset back into force.
func (l *link) markOf(source string, p fetch.Position) landing.Mark {
	if saved, _ := l.o.Checkpoints.Get(l.key, l.cursorOf(source)); saved.After == numbers(p) {
		p.Stored++
	}
	return positionMark(l.cursorOf(source), p)
}

// Checkpoint returns where the store says that a source continues: at its checkpoint, or after a message that was
// stored since. subscribed is false if there is no checkpoint, or if the marks are lost.
func (l *link) Checkpoint(source string) (at fetch.Checkpoint, subscribed bool) {
	saved, subscribed := l.o.Checkpoints.Get(l.key, l.cursorOf(source))
	at = fetch.Checkpoint{Next: saved.Next, Epoch: saved.Epoch, Consumer: saved.Consumer, Queues: saved.Queues}
	if last := l.LastStored(source); numbers(last) != saved.After {
		logged := last.Checkpoint()
		at.Next, at.Epoch, subscribed = logged.Next, logged.Epoch, subscribed && last.Known()
	}
	return at, subscribed
}

// Save makes a position durable, and must precede its acknowledgement. It writes a checkpoint only if the log does not
// tell the position. The log is flushed first, so a power cut leaves no checkpoint that passes a lost message.
func (l *link) Save(ctx context.Context, source string, at fetch.Checkpoint) error {
	if err := l.flush(ctx); err != nil || l.o.Checkpoints == nil {
		return err
	}
	stored, subscribed := l.Checkpoint(source)
	sameEpoch := at.Consumer != 0 || stored.Epoch.End == at.Epoch.End && stored.Epoch.Stored == at.Epoch.Stored
	if !subscribed || !sameEpoch || stored.Next != at.Next || stored.Consumer != at.Consumer {
		at.Epoch.Reset = 0 // with an old number, the broker would send a restored edge to the group's offset
		l.o.Checkpoints.Set(l.key, l.cursorOf(source), checkpoints.Checkpoint{
			After: numbers(l.LastStored(source)), Next: at.Next, Epoch: at.Epoch, Consumer: at.Consumer, Queues: at.Queues,
		})
	}
	return l.o.Checkpoints.Flush()
}

// ReportGap must precede the move that passes a gap. messages is 0 if their number is unknown.
func (l *link) ReportGap(cause fetch.Cause, messages int64) {
	gap := checkpoints.Gap{Downlink: l.name, From: l.From, Cause: checkpoints.Cause(cause), Messages: messages, Filtered: !l.forDriver(l.name).AllTags()}
	if cause == fetch.Replaced { // one problem for all topics
		gap.From = l.pattern
	}
	l.missed.Add(messages)
	l.log.Error("a downlink has found a gap; continuing after it", "gap", gap.String())
	if l.o.Checkpoints != nil {
		l.o.Checkpoints.Report(l.To, gap)
	}
}

func (l *link) ReportRepeats(cause fetch.Cause, messages int64) {
	repeats := checkpoints.Gap{Downlink: l.name, From: l.From, Cause: checkpoints.Cause(cause), Messages: messages}
	l.log.Warn("a downlink may deliver messages twice", "repeats", repeats.String())
	if l.o.Checkpoints != nil {
		l.o.Checkpoints.ReportRepeats(repeats)
	}
}

// cursorOf names the position in one of the link's queues or streams.
func (l *link) cursorOf(source string) landing.ID {
	return landing.Name("downlink", l.Upstream, l.Group, l.From, source)
}

// loggedPosition returns the position of the last stored message with that cursor.
func (l *link) loggedPosition(cursor landing.ID) fetch.Position {
	if l.o.Position == nil {
		return fetch.Position{}
	}
	offset, stored, _ := l.o.Position(cursor)
	return fetch.Position{Offset: offset, Stored: stored}
}

func (l *link) LastStored(source string) fetch.Position { return l.loggedPosition(l.cursorOf(source)) }

func (l *link) StoreIsNew() bool { return l.newStore }

// LoadPosition returns the position of the last message that was stored from one of the link's queues or streams.
func (l *link) LoadPosition(source string) fetch.Position {
	if p := l.LastStored(source); p.Known() || l.o.Dir == "" {
		return p
	}
	name := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", l.Upstream, l.Group, l.From, source))
	data, _ := os.ReadFile(filepath.Join(l.o.Dir, fmt.Sprintf("%x", name[:16]))) // without it, the upstream's position applies
	return decodePositionFile(data)
}

// decodePositionFile reads a file of release 72ff334: offset, store time and CRC-32. Those files were not synced, so
// a damaged one is no error.
func decodePositionFile(b []byte) fetch.Position {
	if len(b) != 20 || binary.BigEndian.Uint32(b[16:]) != crc32.ChecksumIEEE(b[:16]) {
		return fetch.Position{}
	}
	return fetch.Position{Offset: int64(binary.BigEndian.Uint64(b)), Stored: int64(binary.BigEndian.Uint64(b[8:]))}
}
