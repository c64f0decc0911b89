package replica

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/cluster/replica/mirror"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/storage/apachestore"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// The replica's own files in the store. The lock stays held while the spool is reopened.
const (
	metaFileName = "replica.json"
	lockFileName = "replica.lock"
)

// meta is the content of replica.json. Its slices are replaced, never changed in place.
type meta struct {
	// Store is a random id of this copy.
	Store string `json:"store"`
	// Role is in force until the configured role differs from Configured.
	Role       Role `json:"role"`
	Configured Role `json:"configured"`
	// Term is that of the log, and LatestTerm the highest that any peer has reported.
	Term       int64        `json:"term"`
	LatestTerm int64        `json:"latest_term"`
	Epochs     []wire.Epoch `json:"epochs"`
	// ManualTerm is the last term in which this replica was a master without controllers before it got the role Auto.
	ManualTerm int64 `json:"manual_term,omitempty"`
	// Peers are the other replicas.
	Peers []wire.Peer `json:"peers,omitempty"`

	// Led says that this replica wrote the last epoch. It committed nothing that the slaves in InSync lack.
	Led    bool    `json:"led,omitempty"`
	InSync []int64 `json:"in_sync,omitempty"`
	// Drained are the slaves that had the whole store when that epoch ended, in the in-sync set or not.
	Drained []int64 `json:"drained,omitempty"`

	// Seeding says that the log is being replaced. Incomplete is set with it, and stays until the log has
	// caught up and the state files are installed.
	Seeding    bool `json:"seeding,omitempty"`
	Incomplete bool `json:"incomplete,omitempty"`
	// Promotable is the master's last statement that this slave has everything committed.
	Promotable bool `json:"promotable,omitempty"`
	// Dispensable says that the master could commit alone. Promotable then does not survive a restart.
	Dispensable bool `json:"dispensable,omitempty"`

	// LossAt is the time of the last loss of records that has given this copy a new Store id.
	LossAt int64 `json:"loss_at,omitempty"`

	// Lacks names the state files that this copy has lost. Anchored says that their manifest durably exists.
	Lacks    string `json:"lacks,omitempty"`
	Anchored bool   `json:"anchored,omitempty"`
}

// openEpoch records that this replica writes the log from offset end on. The first epoch also covers older records.
func (m *meta) openEpoch(end int64) {
	epoch := wire.Epoch{Number: m.lastEpoch() + 1, ID: rand.Text()}
	kept := slices.DeleteFunc(slices.Clone(m.Epochs), func(e wire.Epoch) bool { return e.Start > end })
	if len(kept) > 0 {
		epoch.Start = end
	}
	m.Epochs = append(kept[max(0, len(kept)+1-wire.MaxEpochs):], epoch)
	m.Led, m.Drained, m.Promotable = true, nil, false
}

func (m *meta) lastEpoch() int64 {
	if len(m.Epochs) == 0 {
		return 0
	}
	return m.Epochs[len(m.Epochs)-1].Number
}

// addPeer records a peer, in place of any with the same id or address. At the limit the oldest is dropped.
func (m *meta) addPeer(peer wire.Peer) {
	if slices.Contains(m.Peers, peer) {
		return
	}
	kept := slices.DeleteFunc(slices.Clone(m.Peers), func(p wire.Peer) bool { return p.ID == peer.ID || p.Address == peer.Address })
	m.Peers = append(kept[max(0, len(kept)+1-wire.MaxPeers):], peer)
}

// A metaFile is replica.json. Reading it never waits for the disk.
type metaFile struct {
	mu      longlock.Mutex // held during a save
	file    *state.File
	current atomic.Pointer[meta]
	failing atomic.Bool // the last save failed
}

// loadMeta reads replica.json. Without one, the content has no Store.
func loadMeta(fsys segment.FS, dir string) (*metaFile, error) {
	f := &metaFile{file: state.NewFile(fsys, filepath.Join(dir, metaFileName), nil)}
	m := new(meta)
	_, err := f.file.Read(func(text []byte) error {
		*m = meta{}
		return json.Unmarshal(text, m)
	})
	// A power cut during a save leaves only the backup, and nothing has relied on the new version yet.
	// After damage, however, the backup may lack an epoch or a demotion that has been relied on.
	if err = cmp.Or(err, f.file.Loss()); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w; remove %[3]s and %[3]s.bak, and resync this replica as a slave", f.file.Path(), err, metaFileName)
	}
	f.current.Store(m)
	return f, nil
}

func (f *metaFile) get() meta { return *f.current.Load() }

// update durably applies a change. After an error the content in memory is unchanged, except that an
// elected master has stepped down.
func (f *metaFile) update(change func(*meta)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.get()
	change(&next)
	if reflect.DeepEqual(next, f.get()) {
		return nil
	}
	err := f.file.Save(state.JSON(next))
	if f.failing.Store(err != nil); err != nil {
		// An elected master can step down without its disk, because each start makes it a slave anyway.
		if kept := f.get(); kept.Configured == Auto && next.Role == Slave {
			kept.Role = Slave
			f.current.Store(&kept)
		}
		return err
	}
	f.current.Store(&next)
	return nil
}

// Recover completes or discards an interrupted copy of a master's state files. Call it before opening
// a store without replication. It does nothing to a store that was never replicated.
func Recover(fsys segment.FS, dir string) error {
	if _, err := fsys.Stat(filepath.Join(dir, lockFileName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	lock, err := lockAndRecover(fsys, dir)
	if err != nil {
		return err
	}
	return lock.Close()
}

func lockAndRecover(fsys segment.FS, dir string) (segment.Lock, error) {
	if err := apachestore.Check(fsys, dir); err != nil { // before the lock file is created
		return nil, fmt.Errorf("open spool %s: %w", dir, err)
	}
	lock, err := fsys.Lock(filepath.Join(dir, lockFileName))
	if err != nil {
		return nil, err
	}
	if err := mirror.Recover(fsys, dir); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// Detach records that a once replicated store, whose log ends at end, is about to change without its
// peers. They then notice the difference instead of mixing two logs. It does nothing to a store that
// was never replicated.
func Detach(fsys segment.FS, dir string, end int64) error {
	f, err := loadMeta(fsys, dir)
	switch {
	case err != nil || f.get().Store == "":
		return err
	case f.get().Incomplete:
		return fmt.Errorf("%s is an incomplete copy of a master's store; let it catch up as a slave, or remove the directory", dir)
	}
	return f.update(func(m *meta) {
		m.openEpoch(end)
		m.InSync = nil
	})
}
