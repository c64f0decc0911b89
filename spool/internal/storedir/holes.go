package storedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/spool/segment"
)

// Segments, queue files and index files end with a hole, which tar and scp fill. If such a copy might not fit on the
// disk, a stop cuts the holes off, and the next start puts them back. The steps, and what a power cut after each leaves:
//
//	holesFile synced                whole files
//	files cut                       any mixture of whole and cut files
//	at the start, files extended    the same, until they are synced
//	holesFile removed               whole files, and perhaps the list, which then matches none
const holesFile = "holes.json"

// keptZeros stay after a file's data, because readers of a stopped store find the end by them.
const keptZeros = 4096

// A hole is the range [From, To) at the end of a file.
type hole struct {
	File string `json:"file"`
	From int64  `json:"from"`
	To   int64  `json:"to"`
}

type holeList struct {
	Holes []hole `json:"holes"`
}

// TolerableHoles returns how many bytes of holes a kind of file may have, so that a copy without holes fits on the disk.
// ok is false if the disk reports no size.
func (d *Dir) TolerableHoles() (bytes int64, ok bool) {
	free, total, err := d.Space()
	return free / 4, err == nil && total > 0
}

// CutHoles shortens the files below some directories, unless their holes are tolerable. The files must be synced and closed.
func (d *Dir) CutHoles(dirs ...string) error {
	var list holeList
	for _, dir := range dirs {
		if err := d.findHoles(dir, &list); err != nil {
			return err
		}
	}
	left, ok := d.TolerableHoles()
	for _, h := range list.Holes {
		left -= h.To - h.From
	}
	if !ok || left >= 0 {
		return nil
	}
	if err := d.WithBallast(func() error { return d.saveHoles(list) }); err != nil {
		return err
	}
	for _, h := range list.Holes {
		if err := d.withFile(h.File, func(f segment.File) error { return f.Truncate(h.From) }); err != nil {
			return err
		}
	}
	return nil
}

func (d *Dir) findHoles(dir string, list *holeList) error {
	entries, err := d.List(dir)
	for i := 0; i < len(entries) && err == nil; i++ {
		name := filepath.Join(dir, entries[i].Name())
		if entries[i].IsDir() {
			err = d.findHoles(name, list)
			continue
		}
		err = d.withFile(name, func(f segment.File) error {
			size, err := f.Size()
			if from := StorageEnd(f, 0, size) + keptZeros; from < size {
				list.Holes = append(list.Holes, hole{name, from, size})
			}
			return err
		})
	}
	return err
}

func (d *Dir) saveHoles(list holeList) error {
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	_ = d.FS.Remove(d.Path(holesFile)) // of a try that found the disk full; Create fails if it stays
	f, err := d.FS.Create(d.Path(holesFile))
	if err != nil {
		return err
	}
	_, err = f.WriteAt(segment.EncodeState(text), 0)
	return errors.Join(err, f.Sync(), f.Close(), d.FS.SyncDir(d.Root))
}

// restoreHoles undoes CutHoles. Without a readable list, and for a file of another length, recovery does that as it does for damage.
func (d *Dir) restoreHoles() error {
	text, err := d.FS.ReadFile(d.Path(holesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var list holeList
	_ = segment.DecodeState(text, &list) // a torn list has cut nothing
	extended := make(map[string]struct{}, len(list.Holes))
	for _, h := range list.Holes {
		info, err := d.FS.Stat(d.Path(h.File))
		if err != nil || !filepath.IsLocal(h.File) || h.To < h.From || info.Size() != h.From && info.Size() != h.To {
			continue
		}
		if err := d.withFile(h.File, func(f segment.File) error { return f.Truncate(h.To) }); err != nil {
			return fmt.Errorf("cannot restore the length of %s: %w", h.File, err)
		}
		extended[h.File] = struct{}{}
	}
	// A store can have thousands of queue files. A sync after each would wait for as many journal commits.
	if _, err := SyncAll(extended, fdlimit.QueueFiles(), func(name string) error { return d.withFile(name, segment.File.Sync) }); err != nil {
		return fmt.Errorf("cannot sync the files whose lengths were restored: %w", err)
	}
	return d.FS.RemoveAll(d.Path(holesFile))
}

func (d *Dir) withFile(name string, use func(segment.File) error) error {
	f, err := d.FS.Open(d.Path(name))
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}
