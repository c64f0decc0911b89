// Package storestatus has the problems, statistics and metrics of a spool and its replica. They are the same for a
// broker and a sidecar, and reading them takes no pass over topics.
package storestatus

import (
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/spool"
)

// Sources are what a Watch reads, concurrently. Only Stats may wait for a disk.
type Sources struct {
	Stats       func() spool.Stats
	Parts       health.Part           // the registered parts of the store's role
	Progressing func() error          // returns why a reader of the store is stuck; may be nil
	Replication func() replica.Status // nil without replication
	Serving     func() bool           // false while a replica runs no service; nil: always true
}

// A Watch decides the probes of a role that has a store. It is safe for concurrent use.
type Watch struct {
	from  Sources
	pulse pulse
}

// NewWatch returns a Watch, which needs no Run.
func NewWatch(from Sources) *Watch {
	return &Watch{from: from, pulse: pulse{stats: from.Stats, turn: make(chan struct{}, 1)}}
}

// A Report describes a store at one moment.
type Report struct {
	Stats       spool.Stats
	Spool       Spool
	Replication *replica.Status // nil without replication
	Health      health.List     // includes the problems of Sources.Parts
}

// Spool has the statistics that a status shows; see spool.Stats. Its fields are public as those of status.Spool.
type Spool struct {
	Writable       bool          `json:"writable"`
	Bytes          int64         `json:"bytes"`
	MaxBytes       int64         `json:"max_bytes"`
	DiskFree       int64         `json:"disk_free_bytes"`
	UnflushedBytes int64         `json:"unflushed_bytes"`
	WrittenBytes   int64         `json:"written_bytes"`
	AppendedBytes  int64         `json:"appended_bytes"`
	Losses         int64         `json:"losses"`
	LostBytes      int64         `json:"lost_bytes"`
	IndexBehind    int64         `json:"index_behind_bytes"`
	Busy           time.Duration `json:"busy_ns"`

	ReservedBytes    int64   `json:"reserved_bytes,omitempty"`
	CompressedBytes  int64   `json:"compressed_bytes,omitempty"`
	BacklogCapacity  int64   `json:"backlog_capacity_bytes,omitempty"`
	CompressionRatio float64 `json:"compression_ratio,omitempty"`
}

// Report reads the store. A hung disk delays it by 5 s.
func (w *Watch) Report() *Report {
	st, found := w.pulse.read()
	// The readers of a suspended spool wait for the slaves, which a restart does not bring back.
	if len(found) == 0 && w.from.Progressing != nil && !errors.Is(st.Refusing, spool.ErrSuspended) {
		if err := w.from.Progressing(); err != nil {
			found.Addf(partStuck, "", "%v", err)
		}
	}
	r := &Report{Stats: st}
	if w.from.Replication != nil {
		r.Replication = new(w.from.Replication())
	}
	serving := w.from.Serving == nil || w.from.Serving()
	// A master's spool stops before its service does, and st may be older than a role change that has ended since.
	changingRole := r.Replication != nil && (errors.Is(st.Refusing, spool.ErrClosed) || errors.Is(st.Refusing, spool.ErrFollower))
	switch {
	case len(found) > 0: // being stuck explains why it accepts nothing
	case serving && !changingRole:
		found = refusal(st)
	default:
		found = health.List{notServingProblem(r.Replication)}
	}
	r.Health = health.Gather(found, w.from.Parts, replicationRisks(r.Replication))
	r.Spool = Spool{
		Writable: st.Refusing == nil && serving, Bytes: st.Bytes, MaxBytes: st.MaxBytes, DiskFree: st.DiskFree,
		UnflushedBytes: max(st.MaxOffset-st.DurableOffset, 0), WrittenBytes: st.WrittenBytes, AppendedBytes: st.AppendedBytes,
		Losses: st.Losses, LostBytes: st.LostBytes, IndexBehind: st.IndexBehind, Busy: st.Busy, ReservedBytes: st.ReservedBytes,
		CompressedBytes: st.CompressedBytes, BacklogCapacity: st.BacklogCapacity, CompressionRatio: st.CompressionRatio,
	}
	return r
}

// Progressing returns why the process should be restarted, or nil.
func (w *Watch) Progressing() error { return w.Report().Health.Progressing() }

// Ready returns why the role accepts no messages, or nil.
func (w *Watch) Ready() error { return w.Report().Health.Ready() }
