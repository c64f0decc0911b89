package deadletters

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// firstSequence is beyond any queue offset, so that no upstream takes a replay for
// a double of another message.
const firstSequence = 1 << 48

// A flight is letters of one queue that are sent together. It is written down
// before it is sent, and sent with the same sequences until its outcome is known:
// by them an upstream knows what it has already.
type flight struct {
	Letters  []int64 `json:"letters"`
	Sequence int64   `json:"sequence"` // of the first; the others follow
}

// A ledger has the numbers that must not be used twice.
type ledger struct {
	NextID       int64              `json:"next_id"`
	NextSequence int64              `json:"next_sequence"`
	Flights      map[string]*flight `json:"flights"` // by upstream, topic and queue

	file *state.File
}

func loadLedger(f folder, log *slog.Logger) (*ledger, error) {
	file := state.NewFile(f.fs, filepath.Join(f.dir, "ledger.json"), log)
	l, err := state.LoadJSON[ledger](file, nil)
	if err != nil {
		return nil, err
	}
	l = cmp.Or(l, new(ledger))
	l.file = file
	if file.Backup() != nil {
		l.NextSequence += flightLetters // what the version that is gone may have given out
	}
	// The clock only helps a ledger that is lost altogether to begin beyond the old one.
	l.NextID, l.NextSequence = max(l.NextID, 1), max(l.NextSequence, firstSequence, time.Now().UnixMicro())
	if l.Flights == nil {
		l.Flights = map[string]*flight{}
	}
	return l, nil
}

func (l *ledger) save() error { return l.file.Save(state.JSON(l)) }
