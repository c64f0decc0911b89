package tail

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	statefiles "github.com/sluicemq/sluice/internal/storage/state"
)

const stateVersion = 3

// state is the content of tailPositions.json. A power cut after each step leaves:
//
//	a new file is found      nothing: it is found again
//	state saved              its id and first mark; none of its lines has been stored under another id
//	lines stored             the old position, and the checkpoints of the lines that the spool has kept
//	spool and gaps flushed   the same; a gap may be reported again
//	log files flushed        the same; the files have all that the new state says of them
//	state saved              the new position, and every line and gap before it
//	checkpoints forgotten    the same; checkpoints that return are before the position
type state struct {
	Version  int             `json:"version"`
	Patterns []string        `json:"patterns"`
	History  fileSet         `json:"history"`
	Files    []savedPosition `json:"files"` // of one log the oldest first
}

// A savedPosition is a position in any version. The first has the marked bytes instead of checksums.
type savedPosition struct {
	position
	Head []byte `json:"head"`
	Last []byte `json:"last"`
}

// upgrade converts a position of the first version.
func (s *savedPosition) upgrade() {
	if s.Encoding = detectEncoding(s.Head, plain); s.Encoding == plain {
		s.rewindZeros()
	}
	if s.Offset != s.Encoding.align(s.Offset) && len(s.Last) > 0 { // it ended lines in the middle of a code unit
		s.Offset, s.Last = s.Offset-1, s.Last[:len(s.Last)-1]
	}
	s.First, s.Before = markOf(0, s.Head), markOf(s.Offset-int64(len(s.Last)), s.Last)
	s.Sample, s.End, s.Rotated, s.Upgraded = s.Head[:min(len(s.Head), sampleBytes)], s.Offset, s.Path != s.Log, true
}

// rewindZeros moves an offset that has passed the zeros of a preallocated file back to the end of the
// data. If neither mark shows that end, the file is read again, with the same ids.
func (s *savedPosition) rewindZeros() {
	head, last := trimZeros(s.Head), trimZeros(s.Last)
	switch {
	case len(last) > 0:
		s.Offset, s.Last = s.Offset-int64(len(s.Last)-len(last)), last
		s.Head = s.Head[:min(int64(len(s.Head)), s.Offset)]
	case len(head) < len(s.Head):
		s.Offset, s.Head, s.Last = int64(len(head)), head, head
	default:
		s.Offset, s.Last = 0, nil
	}
}

func (d *Door) load() error {
	d.state = statefiles.NewFile(d.o.FS, filepath.Join(d.o.Dir, "tailPositions.json"), d.o.Logger)
	s, err := statefiles.LoadJSON[state](d.state, nil)
	if err != nil {
		return fmt.Errorf("load positions: %w", err)
	}
	if s == nil {
		d.positionsLost = d.state.Loss() != nil
		return nil
	}
	d.patterns, d.history, d.lacksHistory = s.Patterns, s.History, s.Version < stateVersion
	for _, p := range s.Files {
		if s.Version < 2 {
			p.upgrade()
		}
		if source, _ := d.sources.match(p.Log); source != nil {
			l := d.logNamed(p.Log)
			l.upgraded = d.lacksHistory
			f := &file{position: p.position, emptyAt: p.Modified}
			l.files = append(l.files, f)
			d.loadCheckpoints(f)
		}
	}
	return nil
}

// saveInterval returns the time between saves while positions move. It grows with the number of files, so
// that the rate of writes stays the same.
func (d *Door) saveInterval() time.Duration {
	return min(max(saveEvery, time.Duration(d.followed)*5*time.Millisecond), time.Minute)
}

func (d *Door) save(ctx context.Context) error {
	if !d.moved && !d.changed {
		return nil
	}
	err := d.writeState(ctx)
	if d.saved = d.now(); err != nil {
		return fmt.Errorf("save positions: %w", err)
	}
	d.moved, d.changed = false, false
	d.forgetCheckpoints()
	return nil
}

func (d *Door) writeState(ctx context.Context) error {
	if err := d.o.Flush(ctx); err != nil {
		return err
	}
	if err := d.o.Ingest.SaveSkipped(ctx); err != nil {
		return err
	}
	var files []*file
	for _, l := range d.logs {
		files = append(files, l.files...)
	}
	d.flushFiles(files)
	return d.state.Save(func(w io.Writer) error { return encodeState(w, d.patterns, d.history, files) })
}

// flushFiles flushes the log files that have changed. A file that a power cut left shorter than its saved position
// would count as truncated, and be read again from its beginning. That is all that an error risks, so it is ignored.
func (d *Door) flushFiles(files []*file) {
	const parallel = 16 // so that flushes share commits of the file system's journal
	var flushes errgroup.Group
	flushes.SetLimit(parallel)
	for _, f := range files {
		if f.unflushed && f.Path != "" {
			flushes.Go(func() error {
				if f.handle != nil {
					return d.flush(f.handle)
				}
				e := entry{path: f.Path, status: status{inode: f.inode}}
				return e.read(func(h *os.File, _ io.ReaderAt) error { return d.flush(h) })
			})
		}
		f.unflushed = false
	}
	_ = flushes.Wait()
}

// encodeState writes a state, one file to a line.
func encodeState(w io.Writer, patterns []string, old fileSet, files []*file) error {
	const end = "]}" // of the files, which come last, and of the state
	empty, err := json.Marshal(state{Version: stateVersion, Patterns: patterns, History: old, Files: []savedPosition{}})
	if err != nil {
		return err
	}
	if _, err := w.Write(empty[:len(empty)-len(end)]); err != nil {
		return err
	}
	encoder, separator := json.NewEncoder(w), "\n"
	for _, f := range files {
		if _, err := io.WriteString(w, separator); err != nil {
			return err
		}
		if err := encoder.Encode(&f.position); err != nil {
			return err
		}
		separator = ","
	}
	_, err = io.WriteString(w, end)
	return err
}
