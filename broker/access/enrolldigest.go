package access

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"sync"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// A tableDigest tracks the changes of the table of enrollments. The zero value is ready.
type tableDigest struct {
	mu      sync.Mutex
	view    *edgeView // of sums
	sums    enroll.Digest
	changed chan struct{} // nil until a request watches
}

// of returns the digest of a table. It hashes only the rows that differ from those of the last call.
func (d *tableDigest) of(now *edgeView) enroll.Digest {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := cmp.Or(d.view, new(edgeView))
	now.Since(before)(d.toggleLocked)
	before.Since(now)(d.toggleLocked)
	d.view = now
	return d.sums
}

// toggleLocked adds a row to the sums, or removes it.
func (d *tableDigest) toggleLocked(name string, row *edgeRow) bool {
	text, _ := json.Marshal(mergeRows(row, row)) // with the hosts in order
	sum := sha256.Sum256(append(text, name...))
	d.sums[bucketOf(name)] ^= binary.BigEndian.Uint64(sum[:])
	return true
}

func bucketOf(name string) int {
	return int(crc32.ChecksumIEEE([]byte(name)) % uint32(len(enroll.Digest{})))
}

// changes returns a channel that the next call of notify closes.
func (d *tableDigest) changes() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	return d.changed
}

func (d *tableDigest) notify() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}
