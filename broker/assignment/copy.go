package assignment

import (
	"fmt"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/spool/segment"
)

// NewCopy returns an empty table for a slave, which Reload fills. It serves only Query and All.
func NewCopy(o Options) *Table {
	return &Table{o: o, modes: modesOf(nil)}
}

// Reload replaces the modes of a table from NewCopy by those at path.
func (t *Table) Reload(fsys segment.FS, path string) error {
	loaded, err := statefile.ReadCopy(fsys, path, checkModes)
	if err != nil {
		return fmt.Errorf("request modes: %w", err)
	}
	t.reading.Lock()
	defer t.reading.Unlock()
	t.modes = modesOf(loaded)
	return nil
}
