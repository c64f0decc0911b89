package topics

import (
	"fmt"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/spool/segment"
)

// NewCopy returns an empty table for a slave. Reload fills it; all changes fail with statefile.ErrReadOnly.
func NewCopy(o Options) *Table {
	o.setDefaults()
	t := &Table{o: o, rows: statefile.NewCopy[Topic, topicsFile]()}
	t.template.Store(&Template{})
	return t
}

// Reload replaces the topics of a table from NewCopy by those at path. Only one goroutine may call it at a time.
func (t *Table) Reload(fsys segment.FS, path string) error {
	loaded, err := statefile.ReadCopy(fsys, path, (*topicsFile).check)
	if err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	if loaded == nil {
		loaded = &topicsFile{}
	}
	rows, _ := t.rowsOf(loaded, path)
	for name, old := range t.View().All() {
		if topic := rows[name]; topic != nil && equalConfig(&old.TopicConfig, &topic.TopicConfig) && old.Mapping.equal(topic.Mapping) {
			rows[name] = old // View.Since compares pointers
		}
	}
	t.rows.Replace(loaded.DataVersion, rows)
	t.saved()
	return nil
}
