package groups

import (
	"fmt"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/spool/segment"
)

// NewCopy returns an empty table for a slave. Reload fills it; all changes fail with statefile.ErrReadOnly.
// Ensure returns default settings for a new group and does not store it.
func NewCopy(o Options) *Table {
	o.setDefaults()
	t := &Table{o: o, rows: statefile.NewCopy[entry, groupsFile]()}
	t.SetAutoCreate(o.AutoCreate)
	return t
}

// Reload replaces the groups of a table from NewCopy by those at path.
func (t *Table) Reload(fsys segment.FS, path string) error {
	loaded, err := statefile.ReadCopy(fsys, path, (*groupsFile).check)
	if err != nil {
		return fmt.Errorf("groups: %w", err)
	}
	if loaded == nil {
		loaded = &groupsFile{}
	}
	t.rows.Replace(loaded.DataVersion, rowsOf(loaded, path, t.o.Logger))
	return nil
}
