package lanes

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A replayJob sends the selected messages of one queue again, on a track of its own. It moves no cursor.
//
// It is saved before the operator gets a response, and its progress some time after each acknowledgement. So a power cut
// repeats messages under the same sequence numbers, and an upstream with cursors leaves them out.
type replayJob struct {
	Upstream  string    `json:"upstream"`
	Topic     string    `json:"topic"`
	Queue     int32     `json:"queue"`
	Life      int64     `json:"life"` // of the queue's cursor
	Selection Selection `json:"selection,omitzero"`
	Unchanged bool      `json:"unchanged,omitempty"`

	From  int64 `json:"from"`
	Next  int64 `json:"next"`
	To    int64 `json:"to"`
	Shift int64 `json:"shift"` // from an offset to its sequence number
	Left  int64 `json:"left"`  // messages

	failure *retryState // nil unless the last attempt could not read, look up or keep a dead letter
}

func (j *replayJob) track() int {
	if j.Unchanged {
		return forward.UnchangedTrack
	}
	return forward.SelectionTrack
}

// sequence returns the first sequence number, which also identifies the job.
func (j *replayJob) sequence() int64 { return j.From + j.Shift }

type queueKey struct {
	topic string
	id    int32
}

func (j *replayJob) key() queueKey { return queueKey{j.Topic, j.Queue} }

// replayJobs are the unfinished replays of a Set. Its methods may be called concurrently.
type replayJobs struct {
	file    *state.File
	ordered wake.Signal
	count   atomic.Int64 // spares the forwarders the lock

	saving   longlock.Mutex
	sequence int64 // the first that no job has; guarded by saving

	mu      sync.Mutex               // a leaf
	byQueue map[queueKey][]replayJob // the oldest first
}

// replaysFile is the saved replayJobs.
type replaysFile struct {
	Sequence int64       `json:"sequence"`
	Jobs     []replayJob `json:"jobs,omitempty"`
}

func (all *replayJobs) open(fs segment.FS, path string, log *slog.Logger) error {
	all.file = state.NewFileWithDir(fs, path, log)
	all.ordered = wake.NewSignal()
	all.byQueue = map[queueKey][]replayJob{}
	saved, err := state.LoadValue[replaysFile](all.file)
	if err != nil {
		return fmt.Errorf("cannot read the unfinished replays: %w", err)
	}
	all.sequence = saved.Sequence
	all.add(saved.Jobs)
	return nil
}

func (all *replayJobs) add(jobs []replayJob) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, j := range jobs {
		all.byQueue[j.key()] = append(all.byQueue[j.key()], j)
	}
	all.count.Add(int64(len(jobs)))
	all.ordered.Notify()
}

// list returns all jobs, the oldest first.
func (all *replayJobs) list() []replayJob {
	all.mu.Lock()
	defer all.mu.Unlock()
	jobs := slices.Concat(slices.Collect(maps.Values(all.byQueue))...)
	slices.SortFunc(jobs, func(a, b replayJob) int { return cmp.Compare(a.sequence(), b.sequence()) })
	return jobs
}

func (all *replayJobs) of(key queueKey) []replayJob {
	if all.count.Load() == 0 {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Clone(all.byQueue[key])
}

// update replaces a job, and reports whether it still exists.
func (all *replayJobs) update(j replayJob) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	jobs := all.byQueue[j.key()]
	i := slices.IndexFunc(jobs, func(other replayJob) bool { return other.sequence() == j.sequence() })
	if i >= 0 {
		jobs[i] = j
	}
	return i >= 0
}

func (all *replayJobs) remove(j replayJob) {
	all.mu.Lock()
	defer all.mu.Unlock()
	jobs := all.byQueue[j.key()]
	rest := slices.DeleteFunc(jobs, func(other replayJob) bool { return other.sequence() == j.sequence() })
	all.count.Add(int64(len(rest) - len(jobs)))
	all.byQueue[j.key()] = rest
	if len(rest) == 0 {
		delete(all.byQueue, j.key())
	}
}

// unread is the function for spool.Spool.KeepForReplays.
func (all *replayJobs) unread() (list []spool.Unread) {
	for _, j := range all.list() {
		if j.Next < j.To {
			list = append(list, spool.Unread{Topic: j.Topic, Queue: j.Queue, From: j.Next, Reader: fmt.Sprint("replay ", j.sequence())})
		}
	}
	return list
}

// offsetOf is the function for forward.Ledger.UseSequences.
func (all *replayJobs) offsetOf(source forward.Source, sequence int64) (offset int64, found bool) {
	for _, j := range all.of(queueKey{source.Topic, int32(source.Queue)}) {
		if offset := sequence - j.Shift; j.From <= offset && offset < j.To {
			return offset, true
		}
	}
	return 0, false
}

// save saves all jobs with some new ones, and then lets those begin.
func (all *replayJobs) save(added ...replayJob) error {
	all.saving.Lock()
	defer all.saving.Unlock()
	for i := range added {
		added[i].Shift = all.sequence - added[i].From
		all.sequence += added[i].To - added[i].From
	}
	if err := all.file.Save(state.JSON(replaysFile{all.sequence, append(all.list(), added...)})); err != nil {
		return fmt.Errorf("cannot save the replay: %w", err)
	}
	if len(added) > 0 {
		all.add(added)
	}
	return nil
}

// replaysOf returns the jobs of a queue for an upstream, under its present name or a former one, the oldest first.
func (s *Set) replaysOf(name string, q *spool.Queue) []replayJob {
	return slices.DeleteFunc(s.replays.of(queueKey{q.Topic(), q.ID()}), func(j replayJob) bool {
		c := cursorOf(q, name)
		return c == nil || j.Life < c.Life() || !s.succeeds(name, j.Upstream, q)
	})
}

// replayBarrier returns the offset from which a queue waits for its replays, or math.MaxInt64. Only a table puts old
// messages in their place, so only its new messages go on beside them. A job that fails on this host holds up none.
func (f *forwarder) replayBarrier() int64 {
	jobs, r := f.lane.set.replaysOf(f.lane.upstream, f.queue), f.lane.route.Load()
	if len(jobs) == 0 || jobs[0].failure != nil || r == nil || r.schedulers[0].sender.Load().Rows != nil {
		return math.MaxInt64
	}
	return jobs[0].To
}

// replayedTo returns the offset before which the messages of the forwarder's own tracks are stamped. A restored table gets
// them again while a replay may be storing them too.
func (f *forwarder) replayedTo() (offset int64) {
	for _, j := range f.lane.set.replaysOf(f.lane.upstream, f.queue) {
		offset = max(offset, j.To)
	}
	return offset
}
