package spool

import (
	"time"

	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// Stats describe a spool at one moment. Offsets are in bytes of the log,
// counts are since Open.
type Stats struct {
	MinOffset        int64 // first byte kept
	MaxOffset        int64 // end of what is appended
	DurableOffset    int64 // end of what survives a power cut
	DispatchedOffset int64 // end of what is in the queues
	DispatchBehind   int64 // readable bytes that are not in the queues yet

	Segments  int   // files of the log
	Bytes     int64 // disk space of the log's files, the ready one and HeldBytes included
	HeldBytes int64 // of the files with records from before MinOffset that cursors hold
	MaxBytes  int64 // the limit, 0 for none
	DiskFree  int64 // bytes this process may still allocate, -1 unknown
	DiskTotal int64 // DiskFree and what is in use

	ReservedBytes int64 // the part of Bytes without records, such as the rest of the last segment

	CompressedBytes  int64   // of the records that are compressed, before compression
	BacklogCapacity  int64   // estimate of the bytes of records that cursors can hold in all
	CompressionRatio float64 // estimate of how many bytes of further records fit into a byte; 1 without compression

	Queues  int
	Cursors int

	BadRecords     int64 // damaged records that were skipped
	Gaps           int64 // queue offsets that have no message
	Unreadable     int64 // failed reads of records
	DispatchErrors int64 // rounds of dispatch that had to be tried again
	DamagedBytes   int64 // log bytes found damaged at Open
	Quarantined    int64 // files in the quarantine made at Open
	Mended         int64 // damaged units of queues that were written anew
	LostByCursors  int64 // messages deleted before a cursor read them
	Retired        int64 // segments deleted

	WrittenBytes  int64 // bytes written to files of any kind
	CopiedBytes   int64 // of them to files of held records
	AppendedBytes int64 // bytes appended to the log: what they were written for

	Losses    int64 // ranges of log and queues that damage took, since the store was made
	LostBytes int64 // of the log in them

	IndexBehind  int64 // dispatched bytes whose keys are not in the index yet
	IndexEntries int64 // entries of the key index
	IndexErrors  int64 // rounds of the index that had to be tried again

	Busy     time.Duration // how long the disk has been at the write or flush under way; 0 for none
	Refusing error         // why appends are refused, or nil
}

// Stats returns the spool's statistics. It does not wait for dispatch.
func (s *Spool) Stats() Stats {
	log, queues, index, retention := s.log.Stats(), s.queues.Stats(), s.index.Stats(), s.retention.Stats()
	st := Stats{
		MinOffset:        s.log.Base(),
		MaxOffset:        s.log.End(),
		DurableOffset:    s.log.Durable(),
		DispatchedOffset: s.queues.Dispatched(),
		Segments:         len(s.log.Segments().Segments()),
		Bytes:            s.retention.Bytes(),
		HeldBytes:        s.log.Retained().Bytes(),
		MaxBytes:         s.o.MaxBytes,
		DiskFree:         -1,
		Cursors:          len(s.queues.Cursors().All()),
		BadRecords:       queues.BadRecords,
		Gaps:             queues.Gaps,
		Unreadable:       log.Unreadable + queues.Unreadable,
		DispatchErrors:   queues.DispatchErrors,
		DamagedBytes:     log.DamagedBytes,
		Quarantined:      s.dir.Quarantined(),
		Mended:           queues.Repaired,
		LostByCursors:    queues.LostByCursors,
		Retired:          retention.Retired,
		WrittenBytes:     s.dir.Written(),
		AppendedBytes:    log.Appended,
		CopiedBytes:      retention.CopiedBytes,
		IndexBehind:      index.Behind,
		IndexEntries:     index.Entries,
		IndexErrors:      index.Errors,
		Busy:             log.Busy,
		Refusing:         s.Writable(),
	}
	st.DispatchBehind = max(0, s.log.Committed()-st.DispatchedOffset)
	st.ReservedBytes = max(0, st.Bytes-st.HeldBytes-s.filledBytes(st.MaxOffset))
	outlook := s.retention.Outlook()
	st.CompressedBytes, st.BacklogCapacity, st.CompressionRatio = s.log.CompressedBytes(), outlook.Bytes, outlook.Ratio
	st.Losses, st.LostBytes = s.dir.LossTotals()
	if free, total, err := s.dir.Space(); err == nil && total > 0 {
		st.DiskFree, st.DiskTotal = free, total
	}
	for _, q := range s.queues.All() {
		if q.DispatchedMax() > 0 || q.Tail().Bytes > 0 {
			st.Queues++
		}
	}
	return st
}

// filledBytes returns the space of the log's segments up to the offset end.
func (s *Spool) filledBytes(end int64) (filled int64) {
	for _, file := range s.log.Segments().Segments() {
		filled += min(file.Bytes(), max(0, end-file.Base()))
	}
	return filled
}

// A Loss is a range of the log or of a queue that damage destroyed. losses.json keeps the last 1000.
type Loss struct {
	Topic string `json:"topic,omitempty"` // of a queue; empty for the log
	Queue int32  `json:"queue,omitempty"`
	From  int64  `json:"from"` // log offset in bytes, or queue offset
	To    int64  `json:"to"`   // exclusive
	Cause string `json:"cause"`
	At    int64  `json:"at"`             // time of detection, ms since 1970
	File  string `json:"file,omitempty"` // quarantined copy, relative to the store's directory
}

// AtEnd reports whether the loss has made the log shorter.
func (l Loss) AtEnd() bool { return l.Cause == storedir.CauseLostEnd }

// Losses returns the detected losses since the store was created, oldest first.
func (s *Spool) Losses() (losses []Loss) {
	for _, loss := range s.dir.Losses() {
		losses = append(losses, Loss(loss))
	}
	return losses
}
