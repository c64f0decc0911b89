package nodetest

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/storage/state"
)

// Unclassified returns the files of a store for which nobody has decided how a slave gets them.
func Unclassified(store string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(store), ".", func(name string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the store is in use, or on another file system
			return nil
		}
		if _, known := state.Lookup(name); err == nil && entry.Type().IsRegular() && !known {
			names = append(names, name)
		}
		return err
	})
	return names, err
}

// checkClasses fails the test if a store of the configuration has an unclassified file.
func checkClasses(t testing.TB, c *configs.Config) {
	for _, role := range []string{configs.RoleBroker, configs.RoleSidecar} {
		if !c.Has(role) {
			continue
		}
		if names, err := Unclassified(node.StoreDir(c, role)); err != nil {
			t.Errorf("cannot list the %s's store: %v", role, err)
		} else if len(names) > 0 {
			t.Errorf("the %s's store has files that internal/cluster/replica/mirror/class.go does not list, so a promoted slave would lack them: %q", role, names)
		}
	}
}
