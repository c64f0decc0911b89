package retention

import (
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// The functions in this file are called with Manager.mu held.

// compactOldest copies the retained records of the oldest segment into a file and retires the segment.
// The steps, and what a power cut after each leaves:
//
//	queues start at their cursors     the segment
//	copy written and synced           the segment, and a partial file that Open removes
//	copy renamed, directory synced    both; the segment is deleted without another copy
//	segment retired                   the copy
func (m *Manager) compactOldest(compress bool) error {
	seg, err := m.checkpointedOldest()
	if err != nil {
		return err
	}
	if err := m.releaseFromHooks(seg); err != nil {
		return err
	}
	if m.retainedBy(seg) != "" {
		err := m.copyRetained(seg.Base(), seg.End(), compress, func(add func(*message.View) bool) error {
			_, err := m.log.Reader.Scan(seg.Base(), seg.End(), commitlog.Visitor{Verify: true, Record: add, Damage: m.skipDamage})
			return err
		})
		if err != nil {
			return err
		}
	}
	return m.retire(seg)
}

// rewrite replaces adjacent files by one with their still retained records, or by none.
func (m *Manager) rewrite(compress bool, files ...held.File) error {
	return m.copyRetained(files[0].From, files[len(files)-1].To, compress || anyCompressed(files), func(add func(*message.View) bool) error {
		for _, f := range files {
			if err := m.log.Reader.ScanRetained(f, f.From, add, m.skipDamage); err != nil {
				return err
			}
		}
		return nil
	})
}

// copyRetained writes the file for a range of the log. The queues first drop the entries of the records
// that are not copied, so a cursor created meanwhile cannot start there.
// With compress, the file is compressed if that is worth it. Its exact size is known before anything is written.
func (m *Manager) copyRetained(from, to int64, compress bool, records held.Source) error {
	tally, sampler := &m.compactor.tally, &m.compactor.sampler
	expected := tally.bytes[from]
	if compress && expected > 0 {
		if sample := sampler.at(from); sizes(sample).Share() < 1 {
			expected = expected * sample.Size() / sample.Bytes
		}
	}
	if err := m.freeSpaceForCopy(expected); err != nil { // before reading everything in vain
		return err
	}
	if err := m.raiseMins(from, to); err != nil {
		return err
	}
	retained := func(add func(*message.View) bool) error {
		return records(func(v *message.View) bool { return !m.queues.Has(v) || add(v) })
	}
	f, err := held.Measure(from, to, compress, retained)
	if err == nil && compress {
		sampler.samples[from] = f // a sample that was too hopeful must not cause another try
	}
	if sizes(f).Share() == 1 {
		f.Records, f.Compressed, f.Columnar = 0, 0, false
	}
	// The result can equal the existing file if a damaged entry made it look emptier than it is.
	if err == nil && !slices.Contains(m.retained.Files(), f) {
		err = m.writeRetained(f, retained)
	}
	if err == nil {
		tally.replace(f)
	}
	return err
}

// writeRetained writes one file. While any exists, the format file makes versions that would overlook it reject the store.
func (m *Manager) writeRetained(f held.File, records held.Source) error {
	if err := m.freeSpaceForCopy(f.Size()); err != nil {
		return err
	}
	needs := held.Features(m.retained.Files()...)
	if f.Bytes > 0 && len(held.Features(f)) > len(needs) {
		needs = held.Features(f)
		if err := segment.WriteFormat(m.dir.FS, m.dir.Root, needs...); err != nil {
			return err
		}
		if f.Compressed > 0 {
			m.logger.Info("space is short; compressing the backlog")
		}
	}
	if err := m.log.PutRetained(f, records); err != nil {
		m.compactor.tally.reset() // it is unknown which files exist now
		return err
	}
	m.copied.Add(f.Size())
	if len(held.Features(m.retained.Files()...)) < len(needs) {
		m.dir.UpdateFormat()
	}
	return nil
}

// skipDamage lets a copy omit damage, which readers will record as a loss. It fails while the device may still recover.
func (m *Manager) skipDamage(d commitlog.Damage) error {
	if d.Fault != nil && !m.log.Reader.FaultIsPermanent(d.From) {
		return fmt.Errorf("log offset %d: %w", d.From, d.Fault)
	}
	m.logger.Error("damaged records are not copied", "from", d.From, "to", d.To)
	return nil
}
