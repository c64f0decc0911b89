package postgres

import (
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/redact"
)

var (
	// wrongEncoding is reported when a PostgreSQL database's encoding is not UTF8, so that messages with other characters than ASCII can become dead
	// letters.
	wrongEncoding = health.Kind{Code: "database-encoding", Severity: health.Notice,
		Fix: "Move the tables to a database that is created with ENCODING 'UTF8' TEMPLATE template0, and then run 'sluice dlq replay --all'."}
	// smallBatches is reported when a database refuses batches whose messages it then takes one by one, which is slow.
	smallBatches = health.Kind{Code: "small-batches", Severity: health.Notice,
		Fix: "Change the statement or trigger so that it takes any batch. An upsert needs DISTINCT ON, because one command cannot update a row twice."}
)

// problems implements forward.Features.Problems.
func (d *Driver) problems(upstream string) (found health.List) {
	if s := d.pool.server.Load(); s != nil && s.encoding != "UTF8" && s.encoding != "" {
		found.Addf(wrongEncoding, upstream, "the database of upstream %s has the encoding %s, not UTF8, so messages with other characters than ASCII can become dead letters",
			upstream, redact.Quote(s.encoding))
	}
	if cause := d.division.cause(); cause != nil {
		found.Addf(smallBatches, upstream, "upstream %s is slow, because it refuses batches whose messages it then takes in smaller ones: %v", upstream, cause)
	}
	return found
}

const (
	// divisionsForNotice keeps a fault that was repaired during one division from counting.
	divisionsForNotice = 3
	// divisionMemory is how long a division counts.
	divisionMemory = time.Hour
)

// division recognizes the batches that are refused as a whole, and then stored completely in parts.
type division struct {
	mu      sync.Mutex
	pending map[string]refusedBatch // by source
	count   int                     // of such batches, without a pause of divisionMemory
	last    time.Time
	err     error // of the last
}

type refusedBatch struct {
	end int64 // offset after its messages
	err error
}

// refused records the failure of a request whose messages end before an offset.
func (v *division) refused(source string, messages int, end int64, err *serverError) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if messages == 1 || err.concernsServer() { // that explains the failures of larger ones
		delete(v.pending, source)
		return
	}
	if v.pending == nil {
		v.pending = map[string]refusedBatch{}
	}
	v.pending[source] = refusedBatch{end, err}
}

// stored records that a source's cursor has advanced.
func (v *division) stored(source string, next int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	batch, found := v.pending[source]
	if !found || next < batch.end {
		return
	}
	delete(v.pending, source)
	if time.Since(v.last) >= divisionMemory {
		v.count = 0
	}
	v.count, v.last, v.err = v.count+1, time.Now(), batch.err
}

// cause returns nil unless batches keep being divided.
func (v *division) cause() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.count < divisionsForNotice || time.Since(v.last) >= divisionMemory {
		return nil
	}
	return v.err
}
