package web

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A log shipper drops a request that gets a 4xx status, and may put 100,000 records into one. That many
// do not fit the memory budget as one atomic write, so records are stored in parts.
const (
	maxPartRecords = maxBatchLines
	maxPartBytes   = 4 << 20 // of bodies and attributes; a larger record is a part by itself
	maxRecords     = 1_000_000
)

// partlyStored is the error of a request that failed after its first records had been stored.
type partlyStored struct {
	stored, total int
	cause         error
}

func (e *partlyStored) Unwrap() error { return e.cause }
func (e *partlyStored) Error() string {
	return fmt.Sprintf("the first %d of %d records are stored: %s", e.stored, e.total, protocol.AsError(e.cause).Remark)
}

// storeRecords stores each record of the body as a message. It validates all of them before it stores any.
func (p *submission) storeRecords() error {
	text, err := p.receiveText()
	if err != nil {
		return err
	}
	count, largest, err := p.validateRecords(text)
	if err != nil {
		return err
	}
	attributes, perPart := attributeBytes(&p.format.attributes), min(count, maxPartRecords)
	partBytes := min(len(text)+perPart*attributes, max(maxPartBytes, largest+attributes))
	// Attributes are encoded once more before they are copied into the records.
	if err := p.body.stage(p.r.Context(), partBytes+min(perPart*attributes, partBytes)+perPart*perMessage); err != nil {
		return err
	}
	p.identify(text)
	w := partWriter{submission: p, attributeBytes: attributes, part: make([]ingest.Message, 0, min(perPart, maxPartBytes/max(attributes, 1)))}
	if err = p.format.split(text, true, w.add); err == nil {
		err = w.flush()
	}
	p.partAtStop(p.w) // the stop may have begun meanwhile
	if err != nil && w.stored.Count > 0 {
		return &partlyStored{w.stored.Count, count, err}
	}
	if err == nil {
		p.body.release()
		w.stored.respond(p.w, w.stored)
	}
	return err
}

// validateRecords returns the number of records in text and the bytes of the largest.
func (p *submission) validateRecords(text []byte) (count, largest int, err error) {
	err = p.format.split(text, false, func(record []byte) error {
		if count == maxRecords {
			return tooLarge(fmt.Sprintf("the request is over the limit of %d records", maxRecords))
		}
		if err := p.checkSize(len(record)); err != nil {
			return err
		}
		count, largest = count+1, max(largest, len(record))
		return nil
	})
	if _, ok := errors.AsType[*statusError](err); ok {
		return 0, 0, tooLarge(fmt.Sprintf("record %d: %v", count+1, err))
	}
	if err != nil {
		return 0, 0, malformed("record %d: %v", count+1, err)
	}
	return count, largest, nil
}

func attributeBytes(m *ingest.Message) int {
	n := len(m.Key) + len(m.Tag) + len(m.OrderingKey)
	for _, p := range m.Properties {
		n += len(p.Name) + len(p.Value) + 2 // with separators
	}
	return n
}

// A partWriter collects the records of a submission and stores them part by part.
type partWriter struct {
	*submission
	attributeBytes int // of each message
	part           []ingest.Message
	partBytes      int
	stored         totals
}

func (w *partWriter) add(record []byte) error {
	size := len(record) + w.attributeBytes
	if len(w.part) == maxPartRecords || w.partBytes+size > maxPartBytes {
		if err := w.flush(); err != nil {
			return err
		}
	}
	m := w.format.attributes
	m.Body = record
	w.mark(&m)
	w.passTTL(&m)
	w.part, w.partBytes = append(w.part, m), w.partBytes+size
	return nil
}

func (w *partWriter) flush() error {
	for rest := w.part; len(rest) > 0; {
		n, stored, err := w.put(rest)
		if err != nil {
			return err
		}
		w.stored.add(stored)
		rest = rest[n:]
	}
	w.part, w.partBytes = w.part[:0], 0
	return nil
}

// put stores the first n of messages. A rate limit rejects only the first part of a request and delays
// the others, because the client's retry would store the first part again. A part that is too large for
// the store is divided.
func (w *partWriter) put(messages []ingest.Message) (n int, stored []ingest.Stored, err error) {
	if w.stored.Count == 0 {
		stored, err = w.ingest.Put(w.r.Context(), w.client, w.topic, messages)
		if err == nil || len(messages) == 1 || protocol.AsError(err).Code != protocol.MessageIllegal {
			return len(messages), stored, err
		}
		messages = messages[:len(messages)/2]
	}
	return w.ingest.PutPrefix(w.r.Context(), w.client, w.topic, messages)
}
