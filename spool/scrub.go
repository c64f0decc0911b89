package spool

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// A pass of the scrub reads at most 4 MiB a second. The rest after it keeps the average below 256 KiB a second.
const (
	scrubStepBytes = 1 << 20
	scrubStepPause = 250 * time.Millisecond
	scrubStepRest  = 4 * time.Second
	minScrubRest   = 10 * time.Second
)

// A scrubber verifies the stored records in the background, and lists damage for repair.
type scrubber struct {
	spool *Spool
	bytes int64 // read in this pass
	paid  int64 // the part of bytes for which it has paused
}

func (s *Spool) runScrub(ctx context.Context) {
	for rest := minScrubRest; wake.Sleep(ctx, rest); {
		pass := scrubber{spool: s}
		pass.segments(ctx)
		if s.o.Role == Follower { // a leader cannot take a seed
			for _, f := range s.log.Retained().Files() {
				pass.retained(ctx, f)
			}
		}
		rest = max(minScrubRest, time.Duration(pass.bytes/scrubStepBytes)*scrubStepRest)
	}
}

// pace counts bytes that were read, and pauses after each full step. It returns false if ctx has ended.
func (c *scrubber) pace(ctx context.Context, bytes int64) bool {
	c.bytes += bytes
	steps := (c.bytes - c.paid) / scrubStepBytes
	if steps == 0 {
		return ctx.Err() == nil
	}
	c.paid += steps * scrubStepBytes
	return wake.Sleep(ctx, time.Duration(steps)*scrubStepPause)
}

// segments verifies the log up to the offset that is committed now.
func (c *scrubber) segments(ctx context.Context) {
	log := c.spool.log
	for at, end := log.Base(), log.Committed(); at < end; at = max(at, log.Base()) {
		log.Reader.Prefetch(at, min(end, at+scrubStepBytes))
		found, err := log.Reader.Inspect(at, end, scrubStepBytes)
		if err != nil { // the segment has been deleted or cannot be mapped; the next pass tries again
			found = commitlog.Inspection{IntactTo: at, Next: at - at%log.SegmentBytes() + log.SegmentBytes()}
		}
		if found.Damaged && (found.Fault == nil || log.Reader.FaultIsPermanent(found.IntactTo)) {
			c.spool.dir.RecordDamage(storedir.Repair{From: found.IntactTo, To: found.Next, Cause: commitlog.CauseRot})
		}
		if !c.pace(ctx, found.IntactTo-at) {
			return
		}
		at = found.Next
	}
}

// retained verifies a file of retained records.
func (c *scrubber) retained(ctx context.Context, f held.File) {
	log := c.spool.log
	for at, more := f.From, true; more; {
		var bytes int64
		more = false
		err := log.Reader.ScanRetained(f, at, func(v *message.View) bool {
			at, bytes = v.PhysicalOffset()+int64(v.Size()), bytes+int64(v.Size())
			more = bytes >= scrubStepBytes
			return !more
		}, func(d commitlog.Damage) error {
			if d.Fault == nil {
				c.spool.dir.RecordDamage(storedir.Repair{From: f.From, To: f.To, Cause: "file in held/ is damaged", Seed: true})
			}
			return nil
		})
		more = c.pace(ctx, bytes) && more && err == nil // after an error the file has been replaced
	}
}
