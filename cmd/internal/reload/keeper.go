package reload

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A keeper has the last good configuration for the next start. Its file is a state file, so a
// power cut leaves this good configuration or the one before.
type keeper struct {
	file *state.File // nil: nothing is kept
	kept kept
}

type kept struct {
	Text       []byte `json:"text"`
	RolledBack []byte `json:"rolledBack,omitempty"` // SHA-256 of the text that has failed its trial since
	// Replication has the replication keys that were last in force, as for --set. They override Text.
	Replication []string `json:"replication,omitempty"`
}

func openKeeper(path string) *keeper {
	k := &keeper{}
	if path == "" {
		return k
	}
	k.file = state.NewFile(segment.Private(segment.OS()), path, nil)   // a text may hold secrets
	if loaded, _ := state.LoadJSON[kept](k.file, nil); loaded != nil { // otherwise the configuration file decides alone
		k.kept = *loaded
	}
	return k
}

// objection is why a text that can be loaded is still worse than the one that is kept.
func (k *keeper) objection(text []byte) error {
	switch sum := sha256.Sum256(text); {
	case blank(text):
		return fmt.Errorf("the file %w", errEmpty)
	case bytes.Equal(sum[:], k.kept.RolledBack):
		return errors.New("the file was rolled back; correct it, or try it again with 'sluice reload'")
	}
	return nil
}

func (k *keeper) save(good, rolledBack []byte, replication []string) error {
	next := kept{Text: good, Replication: replication}
	if sum := sha256.Sum256(rolledBack); rolledBack != nil && !bytes.Equal(good, rolledBack) {
		next.RolledBack = sum[:]
	}
	return k.write(next)
}

func (k *keeper) write(next kept) error {
	if k.file == nil || bytes.Equal(next.Text, k.kept.Text) && bytes.Equal(next.RolledBack, k.kept.RolledBack) &&
		slices.Equal(next.Replication, k.kept.Replication) {
		return nil
	}
	if err := k.file.Save(state.JSON(next)); err != nil {
		return err
	}
	k.kept = next
	return nil
}

// keep does not fail: a reload may be what cures a full disk.
func (r *Reloader) keep(good, rolledBack []byte) {
	if err := r.keeper.save(good, rolledBack, r.running.config.ReplicationOverrides()); err != nil {
		r.log.Warn("cannot save the last good configuration for the next start", "err", err)
	}
}

// keepReplication saves the running replication keys beside the last good text, without waiting for
// the end of a trial. If a power cut comes first, the configuration file still has the new keys, and
// Open rejects a fallback that contradicts them.
func (r *Reloader) keepReplication() {
	next := r.keeper.kept
	next.Replication = r.running.config.ReplicationOverrides()
	if err := r.keeper.write(next); err != nil {
		r.log.Warn("cannot save the replication role with the last good configuration", "err", err)
	}
}

// forAcceptedText returns the loader for a text that is running or was last good. It applies the key=value settings
// last. An earlier release may have accepted the text, so its keys may have their old names.
func forAcceptedText(l configs.Loader, settings []string) configs.Loader {
	l.Set = slices.Concat(l.Set, settings)
	l.OldNames = true
	return l
}
