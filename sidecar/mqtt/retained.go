package mqtt

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// saveAfter is how long changes that nobody is answered for, those of QoS 0, collect in memory.
const saveAfter = 30 * time.Second

// retainedFile is the form of the file, and of a change to it.
type retainedFile struct {
	Retained map[string]*publication `json:"retained"`
	Changes  map[string]*int64       `json:"changes,omitempty"` // see changeTable
}

// retained has the last retained message of each MQTT topic. A power cut leaves the table as of
// one save, see statefile: with everything that was acknowledged.
type retained struct {
	limit int // bytes

	saver *state.Saver // locked before mu
	file  *statefile.File[retainedFile]

	mu      sync.Mutex
	byName  map[string]*publication
	unsaved map[string]*publication // nil: removed
	changes changeTable
	bytes   int
	swept   time.Time
}

func loadRetained(fsys segment.FS, dir string, limit int, log *slog.Logger) (*retained, error) {
	r := &retained{limit: limit, byName: map[string]*publication{}, unsaved: map[string]*publication{}, changes: newChangeTable(nil)}
	r.saver = state.NewSaver(state.SaverOptions{
		Save: r.write, Delay: saveAfter, Retry: saveAfter,
		Logger: log, Subject: "retained MQTT messages", Effect: "keeping them in memory",
	})
	r.file = statefile.New(fsys, filepath.Join(dir, "mqttRetained.json"), log, func(f *retainedFile) error {
		if f.Retained == nil {
			return errors.New("no table of retained messages")
		}
		return nil
	})
	saved, _, err := r.file.LoadOrSetAside(time.Now())
	if err != nil {
		return nil, fmt.Errorf("load retained messages: %w", err)
	}
	if saved == nil {
		return r, nil
	}
	r.changes = newChangeTable(saved.Changes)
	for name, p := range saved.Retained {
		if p == nil {
			continue
		}
		if p.Name = name; p.Lifetime > 0 { // back to the monotonic clock; a wall clock that went back adds nothing
			p.Expires = time.Now().Add(min(time.Until(p.Expires), time.Duration(p.Lifetime)*time.Second))
		}
		r.byName[name] = p
		r.bytes += p.size()
	}
	return r, nil
}

// removeDisallowed removes and returns the messages whose topic only an older release accepted.
func (r *retained) removeDisallowed() (removed []*publication) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, p := range r.byName {
		if !validName(name) {
			removed = append(removed, p)
			r.setLocked(name, nil)
		}
	}
	return removed
}

// fits tells whether there is room for p beside so many bytes that are about to come, and how
// many it adds to them.
func (r *retained) fits(p *publication, coming int) (adds int, ok bool) {
	if len(p.Payload) == 0 {
		return 0, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes+coming+p.size() > r.limit && time.Since(r.swept) > time.Second {
		r.swept = time.Now()
		for name, old := range r.byName {
			if old.expired() {
				r.setLocked(name, nil)
			}
		}
	}
	adds = p.size()
	if old := r.byName[p.Name]; old != nil {
		adds = max(adds-old.size(), 0)
	}
	return adds, adds == 0 || r.bytes+coming+adds <= r.limit
}

// set retains a copy of p; without a payload it removes what is retained under its name.
func (r *retained) set(p *publication, client string) {
	kept := p.clone()
	kept.Client, kept.Published = client, time.Now().UnixMilli()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(p.Payload) > 0 {
		r.setLocked(kept.Name, kept)
	} else if r.byName[p.Name] != nil {
		r.setLocked(kept.Name, nil)
	}
}

func (r *retained) setLocked(name string, p *publication) {
	if old := r.byName[name]; old != nil {
		r.bytes -= old.size()
		delete(r.byName, name)
	}
	if p != nil {
		r.bytes += p.size()
		r.byName[name] = p
	}
	r.unsaved[name] = p
	r.saver.Changed()
}

// each calls f under the lock, so that a subscriber never gets a retained message after its successor.
func (r *retained) each(filter string, f func(*publication)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !hasWildcard(filter) {
		if p := r.byName[filter]; p != nil {
			f(p)
		}
		return
	}
	var names []string
	for name := range r.byName {
		if matches(filter, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		f(r.byName[name])
	}
}

// write is the saver's function.
func (r *retained) write() error {
	r.mu.Lock()
	change := retainedFile{r.unsaved, r.changes.unsaved}
	r.unsaved, r.changes.unsaved = map[string]*publication{}, map[string]*int64{}
	r.mu.Unlock()
	if len(change.Retained)+len(change.Changes) == 0 {
		return nil
	}
	err := r.file.Save(&change, func() *retainedFile {
		r.mu.Lock()
		defer r.mu.Unlock()
		return &retainedFile{maps.Clone(r.byName), maps.Clone(r.changes.offsets)}
	})
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		maps.Copy(change.Retained, r.unsaved)
		maps.Copy(change.Changes, r.changes.unsaved)
		r.unsaved, r.changes.unsaved = change.Retained, change.Changes
	}
	return err
}

// pressing tells whether so many removals wait in memory that the save should not be put off.
func (r *retained) pressing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.unsaved) > len(r.byName)+1024 || len(r.changes.unsaved) > 2*maxChanges
}

// retainIfRoom is for messages whose sender cannot be told no. Without room the older message
// goes all the same: it is not true any more.
func (d *Door) retainIfRoom(p *publication, client string) {
	if _, ok := d.retained.fits(p, 0); !ok {
		d.drops.add(notRetained, p, client)
		d.o.Ingest.Exceeded("max_retained", client, "a message was not retained, so later subscribers miss it")
		d.warn(errRetainedFull.Error(), "topic", p.Name)
		p = &publication{Name: p.Name}
	}
	d.retained.set(p, client)
	if d.retained.pressing() {
		d.saveRetained()
	}
}

// saveRetained fails nobody: the messages are in the spool, and sending them again would double them.
func (d *Door) saveRetained() { _ = d.retained.saver.Flush() }
