//go:build soak

package soak

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/upstream/deadletters"
)

// directoryUpstream is the name of the core's upstream for files, and of its directory.
const directoryUpstream = "files"

// deadLettersCode is the problem of a core whose directory has rejected a broken upload.
const deadLettersCode = "dead-letters"

// droppedCause is the cause in the gap record of a dropped dead letter.
const droppedCause = "dead-letter"

// A directory is the destination of the edges' files. All hosts of the core share it, and no fault hits its disk.
type directory struct {
	root string

	mu    sync.Mutex
	files map[string]*file // by path
}

// A file is what is known about the uploads of one name. The fields after digest are guarded by directory.mu.
type file struct {
	origin, name string
	digest       [sha256.Size]byte

	attempted    time.Time // the start of the last attempt
	admitted     int       // attempts whose body the edge has asked for
	acknowledged bool      // the last attempt
	excused      bool      // the last attempt may have ended on a disk that is lost
	seen         bool
	letters      map[int64]bool // the ids of its dead letters
}

func (f *file) path() string { return path.Join(f.origin, f.name) }

func (f *file) owed() bool { return f.acknowledged && !f.excused }

func (f *file) hasLetter() bool { return len(f.letters) > 0 }

// broken returns the number of attempts that may have left pieces without completing the file.
func (f *file) broken() int {
	if f.acknowledged {
		return f.admitted - 1
	}
	return f.admitted
}

func (d *directory) update(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

// expect allows a file to appear.
func (d *directory) expect(origin, name string, digest [sha256.Size]byte) *file {
	f := &file{origin: origin, name: name, digest: digest, letters: map[int64]bool{}}
	d.update(func() { d.files[f.path()] = f })
	return f
}

// excuse allows the loss of what an edge has been sent since a time.
func (d *directory) excuse(origin string, since time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		f.excused = f.excused || f.origin == origin && f.attempted.After(since)
	}
}

// count returns the number of files that meet a condition.
func (d *directory) count(matches func(*file) bool) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		if matches(f) {
			n++
		}
	}
	return n
}

// waiting returns the number of an edge's files that have yet to appear.
func (d *directory) waiting(origin string) int {
	return d.count(func(f *file) bool { return f.origin == origin && f.owed() && !f.seen })
}

// scan returns an error if a visible file is unknown or has another content. A second copy would have an unknown name.
// It reads only the new files.
func (d *directory) scan() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return fs.WalkDir(os.DirFS(d.root), ".", func(name string, entry fs.DirEntry, err error) error {
		f := d.files[name]
		switch {
		case name == ".sluice":
			return fs.SkipDir
		case err != nil || entry.IsDir():
			return err
		case f == nil:
			return fmt.Errorf("the directory has the file %s, which no edge was sent", name)
		case f.seen:
			return nil
		}
		f.seen = true
		return d.verify(f)
	})
}

func (d *directory) verify(f *file) error {
	content, err := os.ReadFile(path.Join(d.root, f.path()))
	if err == nil && sha256.Sum256(content) != f.digest {
		return fmt.Errorf("the file %s has %d bytes that are not those of its upload", f.path(), len(content))
	}
	return err
}

func (s *soak) makeDirectory() {
	s.directory = &directory{root: s.path(directoryUpstream), files: map[string]*file{}}
	s.must(os.Mkdir(s.directory.root, 0o755))
}

// watchDirectory fails the run as soon as a wrong file is visible.
func (s *soak) watchDirectory() {
	for {
		s.must(s.directory.scan())
		s.sleep(pollInterval / 10)
	}
}

// inDirectory checks that the acknowledged uploads from before a time have appeared, and that no file has changed since it did.
func (s *soak) inDirectory(before time.Time) (all error) {
	d := s.directory
	s.must(d.scan())
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		switch {
		case f.seen:
			s.must(d.verify(f))
		case f.owed() && f.attempted.Before(before):
			all = errors.Join(all, fmt.Errorf("the directory lacks %s", f.path()))
		}
		if len(f.letters) > f.broken() {
			s.fatalf("%s has %d dead letters, but only %d broken uploads", f.path(), len(f.letters), f.broken())
		}
	}
	return all
}

var brokenUpload = regexp.MustCompile(`^the file «(.+?)» is not stored, because its upload broke off`)

// dropBrokenUploads drops the core's dead letters, as an operator would. It fails the run for one that reports no broken upload.
func (s *soak) dropBrokenUploads() error {
	letters, err := query[[]deadletters.Letter](s.core, "dlq", "list")
	if err != nil {
		return err
	}
	for _, l := range letters {
		s.must(s.directory.noteLetter(&l))
		s.logf("the operator drops the dead letter %d: %s", l.ID, l.Reason)
		err = errors.Join(err, s.core.awaitMaster().command("dlq", "drop", strconv.FormatInt(l.ID, 10), "--yes"))
	}
	return err
}

func (d *directory) noteLetter(l *deadletters.Letter) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	match := brokenUpload.FindStringSubmatch(l.Reason)
	if match == nil || d.files[match[1]] == nil {
		return fmt.Errorf("false alarm: the core has the dead letter %+v", l)
	}
	f := d.files[match[1]]
	f.letters[l.ID] = true
	if len(f.letters) > f.broken() {
		return fmt.Errorf("false alarm: %s has %d broken uploads, and the dead letters %v, the last of which is %+v", f.path(), f.broken(), f.letters, l)
	}
	return nil
}
