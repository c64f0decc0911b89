package simulation

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/spool/segment"
)

// scrubLimit covers the scrub's rest between two passes, a restart and a repair.
const scrubLimit = 30 * time.Second

func segmentPath(logOffset int64) string {
	return filepath.Join(storeDir, "commitlog", segment.FileName(logOffset-logOffset%segmentBytes))
}

// damageRecord flips a bit in the header or the body of one message.
func (f *fault) damageRecord() {
	f.damage(1, func(fsys segment.FS, e entry, content []byte) error {
		start := int(e.logOffset % segmentBytes)
		bodyEnd := start + bytes.Index(content[start:], []byte(e.body)) + len(e.body)
		at := oneOf(f.rng, start+f.rng.IntN(40), bodyEnd-1)
		file, err := fsys.Open(segmentPath(e.logOffset))
		if err != nil {
			return err
		}
		_, err = file.WriteAt([]byte{content[at] ^ 1<<f.rng.IntN(8)}, int64(at))
		return errors.Join(err, file.Sync(), file.Close())
	})
}

// deleteSegment removes a full segment, which may be the first.
func (f *fault) deleteSegment() {
	f.damage(segmentBytes, func(fsys segment.FS, e entry, _ []byte) error {
		path := segmentPath(e.logOffset)
		return errors.Join(fsys.Remove(path), fsys.SyncDir(filepath.Dir(path)))
	})
}

// damage lets destroy hit a message that all replicas have, on one of them, which may be running. That replica must
// get the message back, also if it loses its power meanwhile. Other faults wait, because they might take the other copies.
// The message is in an earlier unit of that many log bytes than the last one.
func (f *fault) damage(unit int64, destroy func(fsys segment.FS, e entry, content []byte) error) {
	s := f.sim
	var e entry
	ready := func() bool {
		_, last := s.history.total()
		e = s.history.messageBefore(last.logOffset-last.logOffset%unit, f.rng.Uint64())
		return e.body != "" && !slices.ContainsFunc(s.replicas, func(n *node) bool { return !n.hasFlushed(e) || !n.hasFlushed(last) }) &&
			s.exclusive.CompareAndSwap(false, true)
	}
	s.waiting.Add(1)
	calm := f.awaitCalm(15*time.Second, ready)
	s.waiting.Add(-1)
	if !calm {
		return
	}
	defer s.exclusive.Store(false)
	f.victim = f.choose(oneOf(f.rng, theMaster, aSlave))
	disk, path := f.victim.currentDisk(), segmentPath(e.logOffset)
	content, fsys, restart := disk.ReadFile(path), f.victim.running().fs, func() {}
	if f.rng.IntN(2) == 0 {
		restart = oneOf(f.rng, f.victim.stop, f.victim.kill)()
		fsys = disk.Mount(func(memfs.Op) error { return nil })
	}
	f.logf("hitting %s", e)
	if err := destroy(fsys, e, content); err != nil && !s.expired(e) {
		s.failf("cannot damage %s: %v", e, err)
	}
	await := f.trap(f.victim, "losses.json", oneOf(f.rng, 20, 1<<30))
	restart()
	await(time.Second)
	record := content[e.logOffset%segmentBytes:]
	record = record[:bytes.Index(record, []byte(e.body))+len(e.body)]
	settled := func() bool {
		return bytes.Equal(disk.ReadDurable(path, e.logOffset%segmentBytes, len(record)), record) || s.expired(e)
	}
	if !f.waitFor(scrubLimit, settled) && f.ctx.Err() == nil {
		s.failf("data is lost: %s has not repaired %s", f.victim, e)
	}
	f.insist("finish a repair", func() bool { return s.healthy() && f.victim.running().spool.Lacks() == "" })
}

// messageBefore returns the committed message before a log offset that a random number selects, or none.
func (h *history) messageBefore(logOffset int64, random uint64) entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	var count uint64
	for e, ok := h.log[0]; ok && e.logOffset < logOffset; e, ok = h.log[int64(count)] {
		count++
	}
	if count == 0 {
		return entry{}
	}
	return h.log[int64(random%count)]
}
