package offline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// A Finding is something in a store that ought to be otherwise.
type Finding struct {
	Where string // "log offset 4096 to 8192", "queue orders/0", "cursors.json"
	Cause string
}

func (f Finding) String() string { return f.Where + ": " + f.Cause }

// A Summary is what Verify found.
type Summary struct {
	End     End
	Records int64 // good ones
	Bytes   int64 // of good records
	Queues  int
	Units   int64
	// Damaged is the number of damaged ranges of the log, DamagedBytes their
	// length. Holes is what recovery replaced earlier.
	Damaged                 int
	DamagedBytes, HoleBytes int64
	// Lost is the number of queue offsets whose message is in damage or in a
	// hole.
	Lost int64
	// Findings is the number of all findings.
	Findings int
}

// Verify reads everything and compares it: the checksums of every record, every
// unit of a queue with its record, cursors and other tables, the checkpoint. It
// goes on behind what is damaged and calls found for each place. The error is
// the context's, or that of reading a file.
func (s *Store) Verify(ctx context.Context, found func(Finding), progress func(done, total int64)) (Summary, error) {
	c := &checker{s: s, found: found, counts: map[string]int64{}}
	if err := c.log(ctx, progress); err != nil {
		return c.sum, err
	}
	if err := c.queues(ctx); err != nil {
		return c.sum, err
	}
	if err := c.tables(); err != nil {
		return c.sum, err
	}
	c.checkpoint()
	return c.sum, nil
}

// A checker is one Verify under way.
type checker struct {
	s     *Store
	found func(Finding)
	sum   Summary

	deleted map[string]int64
	counts  map[string]int64 // queue to messages of the log that must have a unit
	gone    []Damage         // damage and holes, ascending, neighbours joined
	bounds  map[string]int64 // queue to its end
	units   int64            // sum of the queues' ends
	// noQueues tells that nothing is known of them, so nothing is compared with them.
	noQueues bool
}

func (c *checker) report(where, format string, args ...any) {
	c.sum.Findings++
	c.found(Finding{where, fmt.Sprintf(format, args...)})
}

func (c *checker) log(ctx context.Context, progress func(done, total int64)) (err error) {
	for _, f := range c.s.segments {
		if extra := f.end() - c.s.segEnd(f); extra > 0 {
			c.report("log file "+filepath.Base(f.path), "it is %d bytes too long", extra)
		}
	}
	// What is wrong with the file itself, tables reports.
	c.deleted, _ = c.s.Deleted()
	c.sum.End, err = c.s.Walk(ctx, Walk{
		Record: c.record,
		Damage: func(d Damage) {
			c.sum.Damaged++
			c.sum.DamagedBytes += d.To - d.From
			c.report(fmt.Sprintf("log offset %d to %d", d.From, d.To), "%s", damageText(d.Cause))
			if !slices.Contains(c.s.strays, d) { // their offsets are not this log's
				c.lose(d.From, d.To)
			}
		},
		Hole: func(from, to int64) {
			c.sum.HoleBytes += to - from
			c.lose(from, to)
		},
		Progress: progress,
	})
	return err
}

// damageText is a cause without the address of the mapped byte.
func damageText(cause error) string {
	if fault, ok := errors.AsType[*segment.FaultError](cause); ok {
		return strings.Replace(cause.Error(), fault.Error(), "the device cannot read it", 1)
	}
	return cause.Error()
}

func (c *checker) lose(from, to int64) {
	if n := len(c.gone); n > 0 && c.gone[n-1].To >= from {
		c.gone[n-1].To = max(c.gone[n-1].To, to)
		return
	}
	c.gone = append(c.gone, Damage{From: from, To: to})
}

// isGone tells whether a log offset is in damage or in a hole.
func (c *checker) isGone(offset int64) bool {
	i, exact := slices.BinarySearchFunc(c.gone, offset, func(d Damage, at int64) int {
		switch {
		case at < d.From:
			return 1
		case at >= d.To:
			return -1
		}
		return 0
	})
	return exact && i < len(c.gone)
}

func (c *checker) record(v *message.View) bool {
	c.sum.Records++
	c.sum.Bytes += int64(v.Size())
	tx := v.SysFlag().Transaction()
	queued := tx == 0 || tx == message.TransactionCommit
	// Behind the checkpoint a crash may have kept units from disk.
	known := c.s.check.Whole && (v.PhysicalOffset() < c.s.check.Dispatched || !c.s.Crashed())
	// Held records that were passed since have no unit any more.
	if queued && known && v.PhysicalOffset() >= max(c.deleted[string(v.Topic())], c.s.Begin()) {
		c.counts[QueueName(string(v.Topic()), v.QueueID())]++
	}
	return true
}

// tables checks that every JSON file and the journal of tombstones can be read, and that
// cursors are within their queues.
func (c *checker) tables() error {
	for _, dir := range []string{"", "config"} {
		entries, err := os.ReadDir(c.s.path(dir))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			if name := filepath.Join(dir, e.Name()); e.Type().IsRegular() && strings.HasSuffix(name, ".json") {
				c.table(name)
			}
		}
	}
	c.tombstoneJournal()
	cursors, err := c.s.Cursors()
	if err != nil || c.noQueues {
		return nil // reported above, or by the backup that stands in
	}
	for _, cur := range cursors {
		name := QueueName(cur.Topic, cur.Queue)
		if end := c.bounds[name]; cur.Offset < 0 || cur.Offset > end && !c.s.Crashed() {
			c.report("cursors.json", "cursor %q of queue %s is at %d, the queue ends at %d", cur.Name, name, cur.Offset, end)
		}
	}
	return nil
}

// tombstoneJournal reports damaged lines. A damaged last line cannot be told from a deletion that a crash has
// interrupted; it shows as a topic whose records have no queue.
func (c *checker) tombstoneJournal() {
	data, err := os.ReadFile(c.s.path(tombstones.JournalFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.report(tombstones.JournalFile, "%v", err)
	}
	lines, _ := segment.DecodeLines(data)
	for i, line := range lines {
		if line == nil {
			c.report(tombstones.JournalFile, "line %d is damaged", i+1)
		}
	}
}

// knownTables are the files of which more is known than that they are JSON.
var knownTables = map[string]func() any{
	"cursors.json": func() any {
		return &struct {
			Cursors []Cursor `json:"cursors"`
		}{}
	},
	"deleted.json": func() any {
		return &struct {
			Deleted map[string]int64 `json:"deleted"`
		}{}
	},
	segment.FormatFile: func() any {
		return &struct {
			Version int      `json:"version"`
			Needs   []string `json:"needs"`
		}{}
	},
	"losses.json": func() any {
		return &struct {
			Losses []Loss `json:"losses"`
		}{}
	},
}

func (c *checker) table(name string) {
	into := any(new(json.RawMessage))
	if known := knownTables[name]; known != nil {
		into = known()
	}
	data, err := os.ReadFile(c.s.path(name))
	if err == nil {
		err = segment.DecodeState(data, into)
	}
	if err == nil {
		return
	}
	backup := "there is no good backup"
	if data, err := os.ReadFile(c.s.path(name + ".bak")); err == nil && segment.DecodeState(data, into) == nil {
		backup = "its backup is good"
	}
	c.report(name, "%v; %s", err, backup)
}

// checkpoint compares the checkpoint with what log and queues are.
func (c *checker) checkpoint() {
	cp := c.s.check
	switch {
	case !cp.Found || !cp.Ours:
		return // RocketMQ's broker keeps nothing in it that could be checked
	case !cp.Whole:
		c.report("checkpoint", "neither of its two slots is whole")
		return
	case cp.Dispatched > c.sum.End.Offset && c.sum.Damaged == 0:
		c.report("checkpoint", "it says that the log reaches to %d, it ends at %d", cp.Dispatched, c.sum.End.Offset)
	case c.s.Crashed(), c.noQueues:
		return
	}
	if last, err := c.s.lastRun(); last.Foreign || err != nil {
		return // RocketMQ's broker went on, and wrote no such checkpoint
	}
	if cp.Units != c.units {
		c.report("checkpoint", "it says that queues end at %d in total, they end at %d", cp.Units, c.units)
	}
}
