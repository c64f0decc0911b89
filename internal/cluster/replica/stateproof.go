package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/positions"
)

// A replica proves its state files by the store's manifest, which a slave gets from its master. It does so at its
// start, before it becomes the master, and at intervals. A loss stays in meta.Lacks until a master's snapshot has
// replaced the files, or the replica leads in spite of it.

// The pause between two verifications is at least verifyInterval, and keeps them below a hundredth of a core.
const (
	verifyInterval    = 2 * time.Second
	verifyPauseFactor = 100
)

// describeLost returns the text for meta.Lacks, which is empty for no files.
func describeLost(names []string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "the state file " + names[0]
	}
	return fmt.Sprintf("%d state files, such as %s", len(names), names[0])
}

// lacks names the state files that this replica has lost, or returns "". It does not wait for the disk.
func (r *Replica) lacks() string {
	if unsaved := r.unsavedLacks.Load(); unsaved != nil {
		return *unsaved
	}
	return r.meta.get().Lacks
}

// setLacks records a loss, or with "" its end. If that cannot be saved, it holds until the process ends.
func (r *Replica) setLacks(lacks string) {
	if lacks == r.lacks() && r.unsavedLacks.Load() == nil {
		return
	}
	if lacks != "" && lacks != r.lacks() {
		r.log.Error("this replica has lost state files, and needs a peer's", "lost", lacks)
	}
	r.unsavedLacks.Store(&lacks)
	r.reportChange()
	if r.meta.update(func(m *meta) { m.Lacks = lacks }) == nil {
		r.unsavedLacks.Store(nil)
	}
}

func (r *Replica) lostFiles(expected state.Generations) []string {
	return r.o.Verifiers.Lost(r.o.Store.FS, r.o.Store.Dir, expected)
}

// proveStoredState verifies the files before the spool is opened, which accepts a loss of its cursors.
func (r *Replica) proveStoredState() {
	saved := r.meta.get()
	if saved.Store == "" || saved.Lacks != "" {
		return
	}
	expected, found := state.ReadReplicated(r.o.Store.FS, r.o.Store.Dir)
	if saved.Anchored && !found {
		r.setLacks("the manifest of its state files")
		return
	}
	r.setLacks(describeLost(r.lostFiles(expected)))
}

// proveState verifies the files of a slave, records a loss, and returns lacks. It reads each file once.
func (r *Replica) proveState() string {
	files := r.store.Load().spool.State()
	if r.lacks() == "" && len(r.lostFiles(files.Replicated())) > 0 {
		r.applying.Lock() // a file may have been changing
		defer r.applying.Unlock()
		if r.meta.get().Role == Slave && r.store.Load().spool.State() == files {
			r.setLacks(describeLost(r.lostFiles(files.Replicated())))
		}
	}
	return r.lacks()
}

// anchorManifest makes the manifest durable, and its absence at a start a loss.
func (r *Replica) anchorManifest(files *state.Store) error {
	if err := files.Anchor(); err != nil {
		return fmt.Errorf("cannot save the manifest of the state files: %w", err)
	}
	return r.meta.update(func(m *meta) { m.Anchored = true })
}

// stateRestored ends a loss, because the master's files have been installed.
func (r *Replica) stateRestored() error {
	files := r.store.Load().spool.State()
	if err := r.anchorManifest(files); err != nil || r.lacks() == "" {
		return err
	}
	for _, name := range positions.Files() { // the only ones that a slave opens
		if _, err := files.DismissProblems(name); err != nil {
			return err
		}
	}
	r.log.Info("the master's state files have replaced the lost ones")
	r.setLacks("")
	return nil
}

// repeatVerification calls verify at intervals, until it returns an error or ctx ends.
func repeatVerification(ctx context.Context, verify func() error) error {
	for pause := verifyInterval; wake.Sleep(ctx, pause); {
		began := time.Now()
		if err := verify(); err != nil {
			return err
		}
		pause = max(verifyInterval, verifyPauseFactor*time.Since(began))
	}
	return ctx.Err()
}

// watchState ends the connection of a slave that has lost files. The next one begins with a snapshot.
func (c *receiver) watchState(ctx context.Context) error {
	return repeatVerification(ctx, func() error {
		if c.sequence.Load() > 0 && c.slave.r.proveState() != "" {
			return errors.New("this slave has lost state files, and copies the master's again")
		}
		return nil
	})
}

// applyChunk applies changes of the master's files, of which a verification must not see a part.
func (r *Replica) applyChunk(apply func([]byte) error, chunk []byte) error {
	r.applying.Lock()
	defer r.applying.Unlock()
	return apply(chunk)
}

// yieldLostState makes a master that has lost files a slave before its next epoch, if a slave had them.
// It does nothing to one that has just been elected or promoted in spite of the loss.
func (r *Replica) yieldLostState() error {
	saved, appointed := r.meta.get(), r.store.Load().source == nil
	if appointed || r.unfetchable() == "" || len(saved.InSync)+len(saved.Drained) == 0 {
		return nil
	}
	r.log.Error("stepping down as master: it has lost files that a slave has", "lost", r.unfetchable())
	defer r.reportChange()
	return r.meta.update(func(m *meta) { m.Role = Slave })
}

// leadWithState lets a new master's source prove the files. It returns those that are lost already, which
// their owners will report when they load them.
func (r *Replica) leadWithState(s *store) (accepted []string) {
	files := s.spool.State()
	if r.lacks() != "" {
		r.log.Error("leading without lost state files; the slaves will lose them too", "lost", r.lacks())
		accepted = r.lostFiles(files.Replicated())
	}
	if r.lacks() != "" || !r.meta.get().Anchored {
		if err := r.anchorManifest(files); err != nil {
			r.log.Warn("a loss of the manifest may go unnoticed", "err", err)
		}
	}
	s.source.Expect(files, r.o.Verifiers, accepted)
	r.setLacks("")
	return accepted
}

// watchState keeps lacks true for a master, whose service may also rewrite a lost file. Once the service runs,
// it forgets the accepted losses of files that nobody has loaded.
func (m *master) watchState(accepted []string) {
	source := m.store.source
	_ = repeatVerification(m.ctx, func() error {
		if len(accepted) > 0 && m.serving.Load() {
			loaded := source.Expected()
			unloaded := func(name string) bool { return loaded[name] == 0 && slices.Contains(accepted, name) }
			if m.store.spool.State().Forget(unloaded) == nil {
				accepted = nil
			}
		}
		m.r.setLacks(describeLost(source.Lost()))
		return nil
	})
	m.r.setLacks(describeLost(source.Lost())) // reopening the spool would accept a loss of its cursors
}

// describeLacks adds a loss of state files to a status.
func (r *Replica) describeLacks(st *Status) {
	switch lacks := r.lacks(); {
	case lacks == "":
	case st.Role == Master:
		st.Warnings = append(st.Warnings, "this master has lost "+lacks+", and no slave can join it; promote a slave that is in sync, or restart it")
	default:
		st.Warnings = append(st.Warnings, "this slave has lost "+lacks+"; it copies a master's, so promote another replica if there is none")
	}
}
