package forward

import (
	"bytes"
	"errors"
	"strconv"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file lets a table recognize the messages of a replay, also when brokers lie between the two.

// The tracks on which a replay sends a selection of a queue. Each numbers its messages itself.
const (
	SelectionTrack = 4
	UnchangedTrack = 5 // for messages that on_change had kept local, which no comparison expects upstream
)

// A stamp is the property cargo.PropertyReplay, with the value "HOST/NUMBER". HOST has replayed the message, and gives it
// the same NUMBER each time. So a repeated replay differs from a producer's two equal messages.

// maxStampedProperties leaves space for the properties that later hops add.
const maxStampedProperties = message.MaxPropertiesLen - 512

// AppendReplayStamp appends the stamp to dst, unless a message with these properties has one, or no space for it.
func AppendReplayStamp(dst, properties []byte, host string, number int64) []byte {
	if _, stamped := message.Property(properties, cargo.PropertyReplay); stamped || len(properties) > maxStampedProperties {
		return dst
	}
	return message.AppendProperty(dst, cargo.PropertyReplay, host+"/"+strconv.FormatInt(number, 10))
}

// ReplayStamp returns the parts of a message's stamp. host aliases properties.
func ReplayStamp(properties []byte) (host []byte, number int64, stamped bool) {
	value, _ := message.Property(properties, cargo.PropertyReplay)
	host, digits, stamped := bytes.Cut(value, []byte("/"))
	if !stamped {
		return nil, 0, false
	}
	number, err := strconv.ParseInt(string(digits), 10, 64)
	return host, number, err == nil
}

// A RowCount says what a table has of a message. Its group is the messages with its origin, time, topic and id.
// The zero value is that of a message which cannot become a row.
type RowCount struct {
	Group, Content uint64 // hashes of the group's columns, and of all
	InGroup, Equal int64  // rows of the group, and those among them that are equal in all columns
}

// ErrRowsHidden means that a table cannot be asked for its rows, because a policy may hide some.
var ErrRowsHidden = errors.New("row-level security may hide rows")

// NewExporter returns a Transfer that sends nothing, for Export.
func (c *Core) NewExporter(b Batch) *Transfer {
	return &Transfer{Batch: b, State: &State{ledger: c.ledger}}
}

// UseSequences gives the ledger a way to find the messages of a running replay in the spool. offsetOf returns the queue
// offset for a sequence number on one of its tracks. It must not call the ledger.
func (l *Ledger) UseSequences(offsetOf func(source Source, sequence int64) (offset int64, found bool)) {
	l.offsetOf.Store(&offsetOf)
}

// spooledFingerprint is LedgerOptions.Fingerprint, also for the messages of a running replay.
func (l *Ledger) spooledFingerprint(source Source, sequence int64) (int64, error) {
	if offsetOf := l.offsetOf.Load(); offsetOf != nil && source.Track >= SelectionTrack {
		if offset, found := (*offsetOf)(source, sequence); found {
			source.Track, sequence = 0, offset
		}
	}
	return l.o.Fingerprint(source, sequence)
}
