package replica

import "github.com/sluicemq/sluice/spool/segment"

// ConfiguredRole returns the role with which a stopped store was last replicated, or "" if it never was.
func ConfiguredRole(fsys segment.FS, dir string) (Role, error) {
	f, err := loadMeta(fsys, dir)
	if err != nil {
		return "", err
	}
	return f.get().Configured, nil
}
