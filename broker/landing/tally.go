package landing

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	maxRun = 1024 // messages under one hash

	// An answer ends with the read that reaches one of these. A long topic then takes few round trips.
	maxTallyRuns = 4096
	maxTallyTime = 250 * time.Millisecond
)

// Tally reads a bounded part of a queue and returns what of it landed under a cursor.
func (t *Table) Tally(ctx context.Context, id ID, h *protocol.TallyLandedRequest) (protocol.LandedTally, error) {
	sp, tally := t.o.Spool, protocol.LandedTally{Next: h.Offset, Stamps: true}
	if err := sp.AwaitDispatch(ctx); err != nil {
		return tally, err
	}
	q := sp.LookupQueue([]byte(h.Topic), h.QueueID)
	name := []byte(id.String())
	var records spool.Records
	for began := time.Now(); len(tally.Runs) < maxTallyRuns && time.Since(began) < maxTallyTime; {
		read := sp.Read(q, tally.Next, spool.Limit{Messages: 1024, Bytes: 1 << 20}, nil, &records)
		records.Each(func(record []byte) bool {
			if v, err := message.ViewOf(record); err == nil && bytes.Contains(v.Properties(), name) { // most are of other edges
				if m, _, ok := markOf(v.Properties()); ok && m.Cursor == id && m.Sequence >= h.From && m.Sequence < h.To {
					tally.Runs = extend(tally.Runs, m, v.BodyCRC(), h.Singly)
				}
			}
			return true
		})
		err := cmp.Or(read.Err, records.Err())
		records.Release()
		tally.Next, tally.Min, tally.Max = read.Next, read.Min, read.Max
		if err != nil || read.Next >= read.Max {
			return tally, err
		}
	}
	return tally, nil
}

func extend(runs []protocol.LandedRun, m Mark, bodyCRC uint32, singly bool) []protocol.LandedRun {
	if n := len(runs); n == 0 || singly || runs[n-1].From+runs[n-1].Count != m.Sequence || runs[n-1].Count == maxRun {
		runs = append(runs, protocol.LandedRun{From: m.Sequence})
	}
	last := &runs[len(runs)-1]
	last.Count++
	last.Fingerprints, last.Bodies = cargo.Fold(last.Fingerprints, m.Fingerprint), cargo.Fold(last.Bodies, int64(bodyCRC))
	return runs
}
