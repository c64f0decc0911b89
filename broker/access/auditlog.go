package access

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// auditFile extends the name of the list of edges. Slaves of earlier releases accept no other new file.
	auditFile = "edges.json.audit.json"
	// maxAuditBytes bounds the JSON of all entries, which one response carries.
	maxAuditBytes = 4 << 20
	// auditWait is how long a response waits for its entry's save, which may wait for a slave without limit.
	auditWait = time.Second
)

// An auditLog keeps a server's latest audit entries in a journaled file. It is safe for concurrent use.
//
// An entry is saved after its change and before the response. A power cut between the two saves leaves a change
// that was never confirmed, and no entry. A full disk rejects no change on behalf of the log: the entry stays in
// memory, and is saved with the next one or at a clean shutdown.
type auditLog struct {
	file  *statefiles.Journaled
	saver *statefiles.Saver

	mu      sync.Mutex        // never held across a save
	entries []json.RawMessage // oldest first; elements never change
	bytes   int               // of entries
	dropped bool              // the log has had older entries
	unsaved int               // how many entries have been added since the last save; some may have been dropped
}

// auditText is the content of auditFile, and of each line of its journal.
type auditText struct {
	Entries []json.RawMessage `json:"entries"`
	// Truncated means that older entries have been dropped. Lines of the journal leave it out.
	Truncated bool `json:"truncated,omitempty"`
}

func openAuditLog(fsys segment.FS, dir string, log *slog.Logger) (*auditLog, error) {
	l := &auditLog{file: statefiles.NewJournaled(fsys, filepath.Join(dir, auditFile), log)}
	l.saver = statefiles.NewSaver(statefiles.SaverOptions{
		Save: l.save, Logger: log, Subject: "the audit log", Effect: "its latest entries are kept in memory until the next change",
	})
	apply := func(data []byte) error {
		var text auditText
		if err := json.Unmarshal(data, &text); err != nil {
			return err
		}
		l.dropped = l.dropped || text.Truncated
		l.appendLocked(text.Entries...)
		return nil
	}
	if _, err := l.file.Open((*statefiles.File).Load, apply, apply); err != nil {
		return nil, fmt.Errorf("cannot read the audit log: %w", err)
	}
	return l, nil
}

// appendLocked adds entries, and drops the oldest ones beyond maxAuditBytes.
func (l *auditLog) appendLocked(entries ...json.RawMessage) {
	for _, entry := range entries {
		l.entries, l.bytes = append(l.entries, entry), l.bytes+len(entry)
	}
	for l.bytes > maxAuditBytes {
		l.entries, l.bytes, l.dropped = l.entries[1:], l.bytes-len(l.entries[0]), true
	}
}

// add returns when the entry is durable, when its save has failed, or after auditWait.
func (l *auditLog) add(e fleet.AuditEntry) {
	entry, _ := json.Marshal(e) // strings and a current time cannot fail
	l.mu.Lock()
	l.appendLocked(entry)
	l.unsaved++
	batch := l.saver.Changed()
	l.mu.Unlock()
	select {
	case <-batch.Start():
	case <-time.After(auditWait):
	}
}

// text returns all entries, also the unsaved ones.
func (l *auditLog) text() auditText {
	l.mu.Lock()
	defer l.mu.Unlock()
	return auditText{slices.Clip(l.entries), l.dropped}
}

// save makes the unsaved entries durable. Only the saver calls it.
func (l *auditLog) save() error {
	l.mu.Lock()
	l.saver.Include()
	all, count := auditText{slices.Clip(l.entries), l.dropped}, l.unsaved
	l.mu.Unlock()
	change := auditText{Entries: all.Entries[max(len(all.Entries)-count, 0):]}
	if err := l.file.Save(statefiles.JSON(change), func() statefiles.Text { return statefiles.JSON(all) }); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsaved -= count
	return nil
}
