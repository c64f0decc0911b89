package enroll

import (
	"encoding/json"
	"time"
)

// WatchTime is how long a server holds an Exchange with Watch. It is less than a connection may be idle.
const WatchTime = time.Minute

// A Digest has a checksum for each bucket of a table's rows. That of an empty table is zero.
type Digest [128]uint64

// Sum returns one checksum for all buckets.
func (d Digest) Sum() (sum uint64) {
	for _, bucket := range d {
		sum ^= bucket
	}
	return sum
}

// Differences returns the buckets in which two tables differ.
func (d Digest) Differences(other Digest) (buckets []int) {
	for i := range d {
		if d[i] != other[i] {
			buckets = append(buckets, i)
		}
	}
	return buckets
}

// An Exchange is the body of protocol.ExchangeEnrollments. An empty one asks for the digest.
type Exchange struct {
	Rows    json.RawMessage `json:"rows,omitempty"`    // for the server to merge
	Buckets []int           `json:"buckets,omitempty"` // whose rows it then returns
	// Watch delays the response while the table has this Digest.Sum. With a whole digest, the waiting request would
	// hold a part of the server's memory budget, and block large requests.
	Watch *uint64 `json:"watch,omitempty"`
}

// Exchanged is the response to an Exchange.
type Exchanged struct {
	Digest Digest          `json:"digest,omitzero"`
	Rows   json.RawMessage `json:"rows,omitempty"`
}

// A Table is a gateway's copy of the table of enrollments. It is safe for concurrent use.
type Table interface {
	Digest() Digest
	Rows(buckets []int) json.RawMessage
	Merge(rows json.RawMessage) error
	Enrolled(edge string) bool
	// Groups returns the broker groups that have a copy of the table and are not gone.
	Groups() []string
	SetGroup(name string, gone bool)
}
