package commitlog

import (
	"errors"
	"sync"
	"syscall"
	"time"
)

const (
	// FaultTimeout is how long readers retry a part of the log that the device cannot read.
	FaultTimeout = time.Minute
	// faultBlockBytes is the granularity of faults. A device seldom loses only one sector.
	faultBlockBytes = 64 << 10
	maxFaultBlocks  = 4096
)

// A faultLog records since when parts of the log are unreadable. A briefly disconnected device gives
// the same errors as a bad block, and readers that skipped at once would lose everything on it.
type faultLog struct {
	mu     sync.Mutex
	blocks map[int64]*faultyBlock // by log offset / faultBlockBytes
}

type faultyBlock struct {
	since     time.Time
	permanent bool
}

// markPermanent makes readers skip faults in [from, to), which recovery has treated as damage.
func (f *faultLog) markPermanent(from, to int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n := from / faultBlockBytes; n <= (to-1)/faultBlockBytes; n++ {
		f.blockLocked(n).permanent = true
	}
}

func (f *faultLog) blockLocked(n int64) *faultyBlock {
	b := f.blocks[n]
	if b == nil {
		if f.blocks == nil || len(f.blocks) == maxFaultBlocks {
			f.blocks = make(map[int64]*faultyBlock)
		}
		b = &faultyBlock{}
		f.blocks[n] = b
	}
	return b
}

// FaultIsPermanent reports whether the record at offset, which the device has just failed to read,
// is lost: it has failed for FaultTimeout, and the device otherwise works.
func (r *Reader) FaultIsPermanent(offset int64) bool {
	f, now := &r.faults, r.log.dir.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.blockLocked(offset / faultBlockBytes)
	if b.since.IsZero() {
		b.since = now
	}
	if !b.permanent && now.Sub(b.since) >= FaultTimeout {
		b.permanent = !IsDeviceError(r.log.checkpoint.SyncFlushed(r.log.Flushed()))
	}
	return b.permanent
}

// IsDeviceError reports whether err comes from a device that does not respond.
func IsDeviceError(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENODEV) || errors.Is(err, syscall.ENXIO)
}
