package tail

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

// An entry is a regular file in a listing.
type entry struct {
	path string // without links
	status
	owner   uint32
	name    string // a configured name that leads to it, or ""
	taken   bool   // the scan has decided what the file is
	related bool   // its name resembles that of a live file
}

// read opens the file for the duration of use. content is the same as h unless the file is gzip.
func (e *entry) read(use func(h *os.File, content io.ReaderAt) error) error {
	return e.readAs(false, use)
}

// readAs is read, but does not decompress if raw is set.
func (e *entry) readAs(raw bool, use func(h *os.File, content io.ReaderAt) error) error {
	h, err := openInode(e.path, e.inode)
	if err != nil {
		return err
	}
	defer closeFile(h)
	if isGzip(e.path) && !raw {
		z := newInflater(h)
		defer inflaters.Put(z)
		return use(h, z)
	}
	return use(h, h)
}

// satisfies reports whether the content is known to pass a test. An error is reported when the file is adopted.
func (e *entry) satisfies(test func(content io.ReaderAt) (bool, error)) (ok bool) {
	err := e.read(func(_ *os.File, content io.ReaderAt) (err error) {
		ok, err = test(content)
		return err
	})
	return ok && err == nil
}

// startsWith reports whether the file begins with the content of part; see isPrefix.
func (e *entry) startsWith(part io.ReaderAt) (ok bool, err error) {
	err = e.read(func(_ *os.File, whole io.ReaderAt) (err error) {
		ok, err = isPrefix(part, whole)
		return err
	})
	return ok && err == nil, err
}

// blank reports whether the file is known to have at most zeros.
func (e *entry) blank() bool {
	return e.satisfies(func(content io.ReaderAt) (bool, error) {
		at, err := nextData(content, 0)
		return at < 0, err
	})
}

// A listing has the files in the directories of the patterns, of the targets of links, and of known files.
type listing struct {
	byPath  map[string]*entry
	byInode map[uint64][]*entry
	dirs    map[string]*directory // by their paths without links
	parents map[string]bool       // likewise: where a directory of a pattern can appear; watched, but not listed
	targets map[string]string     // the path that each configured name leads to, even if nothing is there
	real    map[string]string     // cache of realDir
	digest  uint64                // of paths and inodes
	stable  bool                  // the listing before was the same
	problem error

	followed     map[uint64]bool      // the inode numbers of the known files
	chains       map[string][]symlink // the links to files through which each configured name leads
	barred       map[string]string    // the links to directories that are not followed, and why; "" if nothing is there
	hardLinks    map[string]string    // the files that are left out for being hard links, and why
	refusals     map[string]bool      // the reasons that concern a pattern or a log
	refusedNames map[string]bool      // the configured names that are not followed
}

type directory struct {
	entries []*entry
	links   []string // base names, also of listing.hardLinks
	subdirs []string // base names
	err     error

	searched  bool // its subdirectories are listed
	unwatched bool // it is listed only as such a subdirectory, or is barred
}

func newListing(patterns []string, logs map[string]*logFiles) *listing {
	l := &listing{
		byPath: map[string]*entry{}, byInode: map[uint64][]*entry{}, dirs: map[string]*directory{},
		parents: map[string]bool{}, targets: map[string]string{}, real: map[string]string{},
		followed: map[uint64]bool{}, chains: map[string][]symlink{}, barred: map[string]string{}, hardLinks: map[string]string{},
		refusals: map[string]bool{}, refusedNames: map[string]bool{},
	}
	for _, log := range logs {
		for _, f := range log.files {
			l.followed[f.Number] = true
		}
	}
	for _, pattern := range patterns {
		dirs, _ := filepath.Glob(filepath.Dir(pattern)) // Source.Check has checked the pattern
		for _, dir := range dirs {
			l.addMatches(dir, filepath.Base(pattern))
		}
		l.addParents(filepath.Dir(pattern))
	}
	for name, log := range logs {
		if _, ok := l.targets[name]; !ok {
			l.targets[name] = l.resolve(name)
		}
		for _, f := range log.files {
			if f.Path != "" {
				l.list(filepath.Dir(f.Path))
			}
		}
	}
	for name, log := range logs {
		if log.mayHaveArchived() {
			l.listArchives(filepath.Dir(l.targets[name]))
		}
	}
	return l
}

// listArchives adds the subdirectories into which a rotation may have put a file, and returns the added entries.
// It prefers the last names, which are the newest if they are dates.
func (l *listing) listArchives(dir string) (added []*entry) {
	const maxArchives = 64
	parent, problem := l.list(dir), l.problem
	if parent.searched {
		return nil
	}
	for _, name := range parent.subdirs[max(len(parent.subdirs)-maxArchives, 0):] {
		if path := l.realDir(filepath.Join(dir, name)); l.dirs[path] == nil {
			archive := l.list(path)
			archive.unwatched, added = true, append(added, archive.entries...)
		}
	}
	parent.searched, l.problem = true, problem // subdirectories need not be readable
	return added
}

// watchedDirs returns the directories in which a change can matter.
func (l *listing) watchedDirs() []string {
	dirs := slices.Collect(maps.Keys(l.parents))
	for path, d := range l.dirs {
		if !d.unwatched {
			dirs = append(dirs, path)
		}
	}
	return dirs
}

func (l *listing) addMatches(dir, pattern string) {
	matches := func(name string) bool {
		ok, _ := filepath.Match(pattern, name)
		return ok && !isCompressed(name) && !isKubeletTemporary(name)
	}
	d := l.list(dir)
	for _, e := range d.entries {
		if base := filepath.Base(e.path); matches(base) {
			e.name = filepath.Join(dir, base)
			l.targets[e.name] = e.path
		}
	}
	for _, base := range d.links {
		if !matches(base) {
			continue
		}
		name := filepath.Join(dir, base)
		l.targets[name] = l.resolve(name)
		if e := l.byPath[l.targets[name]]; e != nil && !isCompressed(e.path) {
			e.name = cmp.Or(e.name, name)
		}
	}
}

// addParents adds the parents of each element of a pattern, up to one that exists and has no wildcard.
func (l *listing) addParents(pattern string) {
	for strings.ContainsAny(pattern, `*?[\`) || !isDir(pattern) && pattern != "/" {
		pattern = filepath.Dir(pattern)
		matches, _ := filepath.Glob(pattern)
		for _, match := range matches {
			if isDir(match) {
				l.parents[l.realDir(match)] = true
			}
		}
	}
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// list adds a directory, unless the listing has it.
func (l *listing) list(dir string) *directory {
	dir = l.realDir(dir)
	if d := l.dirs[dir]; d != nil {
		return d
	}
	if why, isBarred := l.barred[dir]; isBarred {
		if why != "" {
			l.refusals[why] = true
		}
		l.dirs[dir] = &directory{err: fs.ErrNotExist, unwatched: true}
		return l.dirs[dir]
	}
	children, err := os.ReadDir(dir)
	d := &directory{err: err}
	l.dirs[dir] = d
	for _, child := range children {
		if child.Type() == fs.ModeSymlink {
			d.links = append(d.links, child.Name())
		} else if child.IsDir() {
			d.subdirs = append(d.subdirs, child.Name())
		} else if child.Type().IsRegular() {
			l.add(d, strings.TrimSuffix(dir, "/")+"/"+child.Name())
		}
	}
	if d.err != nil && !isAbsent(d.err) {
		l.problem = cmp.Or(l.problem, d.err)
	}
	return d
}

func (l *listing) add(d *directory, path string) {
	var s unix.Stat_t
	if err := unix.Lstat(path, &s); err != nil {
		if !isAbsent(err) {
			d.err = &fs.PathError{Op: "stat", Path: path, Err: err}
		}
		return
	}
	if why := l.checkHardLink(path, &s); why != "" {
		l.hardLinks[path], d.links = why, append(d.links, filepath.Base(path))
		return
	}
	e := &entry{path: path, status: statusOf(&s), owner: s.Uid}
	d.entries, l.byPath[path], l.byInode[e.Number] = append(d.entries, e), e, append(l.byInode[e.Number], e)
	l.digest += xxhash.Sum64String(path) * (2*e.Number + 1)
}

func isAbsent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

// liveEntry returns the file that a configured name leads to, or nil.
func (l *listing) liveEntry(name string) *entry { return l.byPath[l.targets[name]] }

// take marks a file as decided, with its hard links.
func (l *listing) take(e *entry) {
	for _, other := range l.byInode[e.Number] {
		other.taken = other.taken || other.inode == e.inode
	}
}
