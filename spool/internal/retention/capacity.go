package retention

import (
	"sync/atomic"
	"time"
)

// Some file systems report no size: ramfs, an unlimited tmpfs and many FUSE file systems. Such a disk
// counts as unlimited until a write fails for lack of space. Then it counts as a disk that the log has just
// filled, and the rules for a full disk apply. That estimate expires, because other programs may free space.
const (
	unlimitedBytes   = 1 << 50
	capacityLifetime = 10 * time.Second
)

// A capacity is the estimated size of a disk that reports none.
type capacity struct {
	bytes   atomic.Int64 // 0 without an estimate
	expires time.Time    // used only by Pass
}

// space returns the free and total bytes of the disk, as reported or else as estimated.
func (m *Manager) space() (free, total int64, err error) {
	if free, total, err = m.dir.Space(); err != nil || total > 0 {
		return free, total, err
	}
	if total = m.capacity.bytes.Load(); total == 0 {
		return unlimitedBytes, unlimitedBytes, nil
	}
	return max(total-m.allocated(), 0), total, nil
}

// allocated returns the disk space of the log's files.
func (m *Manager) allocated() int64 { return m.segments.Usage().Allocated + m.retained.Bytes() }

// updateCapacity makes an estimate after a failed write, and drops an expired one.
func (m *Manager) updateCapacity() {
	c := &m.capacity
	if m.dir.RanFull.Swap(false) {
		m.noteFailedWrite()
		if _, total, err := m.dir.Space(); err == nil && total == 0 {
			// The last pass may have deleted segments after the write failed. Its sample is from before that.
			c.bytes.Store(max(m.allocated(), m.sample.Load().allocated, minQuota))
			c.expires = time.Now().Add(capacityLifetime)
			m.logger.Warn("disk full; its file system reports no size, so assuming that of the log", "bytes", c.bytes.Load())
		}
		return
	}
	if c.bytes.Load() == 0 || time.Now().Before(c.expires) {
		return
	}
	c.expires = time.Now().Add(capacityLifetime)
	if m.dir.EnsureBallast(); m.dir.HasBallast.Load() { // otherwise appends would take the ballast's space
		c.bytes.Store(0)
	}
}
