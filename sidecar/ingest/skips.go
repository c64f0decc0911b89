package ingest

import (
	"context"

	"github.com/sluicemq/sluice/upstream/streams"
)

// A Skip describes data that an input dropped without telling its sender.
type Skip = streams.InputSkip

// Gaps makes gap records of skips. A sidecar's Gaps is its *streams.Table.
type Gaps interface {
	Skipped(input string, s Skip)
	SaveSkipped(ctx context.Context) error
}

// Skipped reports dropped data for a gap record, and does not block. Skips of one topic, source
// and cause are summed. The input counts them in its Figures itself.
func (d *Door) Skipped(s Skip) {
	if d.o.Gaps != nil {
		d.o.Gaps.Skipped(d.name, s)
	}
}

// SaveSkipped returns when all earlier skips are durable. An input calls it before it saves a
// position that passes skipped data.
func (d *Door) SaveSkipped(ctx context.Context) error {
	if d.o.Gaps == nil {
		return nil
	}
	return d.o.Gaps.SaveSkipped(ctx)
}
