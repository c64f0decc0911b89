package delay

import (
	"errors"
	"io/fs"

	"github.com/sluicemq/sluice/spool/segment"
)

// VerifyCheckpoint reports whether the timer's checkpoint at path has reached a sequence number. It changes nothing.
func VerifyCheckpoint(fsys segment.FS, path string, sequence int64) (intact bool, err error) {
	data, err := fsys.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	page := make([]byte, checkPage)
	copy(page, data)
	for slot := range 2 {
		if reached, p := parseSlot(page[slotsAt+slot*slotLen:][:slotLen]); p != nil && reached >= sequence {
			return true, nil
		}
	}
	return false, nil
}
