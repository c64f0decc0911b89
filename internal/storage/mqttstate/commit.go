package mqttstate

import (
	"context"
	"fmt"
	"time"
)

const (
	commitDelay   = time.Second      // for changes that no Sync waits for
	retryDelay    = time.Second      // after a failed commit
	clockInterval = 10 * time.Minute // an idle store records the time, so that sessions age across crashes
)

// A commitContent is what one commit writes. If both fields are nil, there is no session and the file is removed.
type commitContent struct {
	changes  *encoder // nil unless they lead from the file to the state
	snapshot *encoder // nil unless the file is to be replaced
}

// Run writes changes until ctx ends, and then the remaining ones. End ctx after the last change of a session.
func (st *Store) Run(ctx context.Context) {
	saves, stopSaving := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer stopSaving()
		st.resolveAbsent(ctx)
	}()
	if st.saver.Run(saves) == nil {
		_ = st.saver.Save() // an empty last frame lets Open tell damage in the one before from a torn end
	}
	st.journal.close()
}

// commit makes the current state durable. Only the saver calls it.
func (st *Store) commit() error {
	w := st.beginCommit()
	if err := st.write(&w); err != nil {
		st.requeue(w.changes)
		return fmt.Errorf("cannot save MQTT sessions: %w", err)
	}
	return nil
}

// beginCommit captures the changes so far.
func (st *Store) beginCommit() (w commitContent) {
	st.group.Lock()
	defer st.group.Unlock()
	st.mu.Lock()
	defer st.mu.Unlock()
	st.saver.Include()
	changes, complete := st.backlog, !st.needSnapshot
	st.backlog.reset()
	st.needSnapshot = !st.hasFileLocked()
	if st.needSnapshot {
		return w
	}
	if complete {
		w.changes = &changes
	}
	if !complete || st.journal.size >= st.journal.compactAt {
		w.snapshot = &encoder{epoch: changes.epoch}
		st.state.snapshot(func(c change) { w.snapshot.add(&c) })
	}
	return w
}

// write prefers the snapshot, but needs space only for the changes, so that clients can empty their queues on a nearly full disk.
func (st *Store) write(w *commitContent) error {
	j := &st.journal
	if w.snapshot == nil && w.changes == nil {
		return j.remove()
	}
	if w.snapshot != nil {
		err := j.replace(w.snapshot)
		if w.snapshot = nil; err == nil || w.changes == nil || !j.appendable {
			return err
		}
		st.logger.Warn("cannot compact the MQTT session file; appending to it", "err", err)
	}
	return j.append(w.changes)
}

// requeue leaves the changes of a failed commit to the next one.
func (st *Store) requeue(changes *encoder) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.needSnapshot = st.needSnapshot || changes == nil || !st.journal.appendable
	if st.needSnapshot {
		st.backlog.reset()
		return
	}
	changes.extend(&st.backlog)
	st.backlog = *changes
}
