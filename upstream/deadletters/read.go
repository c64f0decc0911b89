package deadletters

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// ReadLetters passes the undelivered letters in the directory of a stopped Store to f, oldest first, and returns
// the number of damaged ones. It writes nothing.
func ReadLetters(dir string, f func(Letter, *message.Message) error) (damagedLetters int, err error) {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	from, x := folder{segment.OS(), dir}, index{shelves: map[route]shelf{}}
	for _, file := range files {
		number, suffix, _ := strings.Cut(file.Name(), ".")
		id, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			continue
		}
		switch at := stage(suffix); at {
		case damaged:
			damagedLetters++
		case unannounced, parked, waiting, deferred, bundled, folded:
			if h, _, err := from.header(id, at); err != nil {
				damagedLetters++
			} else {
				x.add(&entry{header: h, stage: at})
			}
		}
	}
	for e, state := range x.each {
		_, records, err := from.read(e)
		if err != nil {
			damagedLetters++
			continue
		}
		for _, m := range messagesOf(records) {
			e.State, e.Offset = state, m.QueueOffset
			if err := f(e.Letter, &m); err != nil {
				return damagedLetters, err
			}
		}
	}
	return damagedLetters, nil
}
