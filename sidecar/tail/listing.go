package tail

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// A listing is the regular files in the directories of the patterns, by path.
type listing map[string]fs.FileInfo

// list looks until it sees the same twice: in the middle of a rotation a file can be missed.
// A directory that is always changing has to do as it is.
func (d *Door) list() listing {
	l := d.listOnce()
	for range 3 {
		before := l
		if l = d.listOnce(); maps.EqualFunc(before, l, os.SameFile) {
			break
		}
	}
	return l
}

func (d *Door) listOnce() listing {
	var dirs []string
	for _, pattern := range d.configured() {
		dirs = append(dirs, directories(pattern)...)
	}
	slices.Sort(dirs)
	l := listing{}
	for _, dir := range slices.Compact(dirs) {
		entries, err := os.ReadDir(dir)
		if !errors.Is(err, syscall.ENOTDIR) {
			d.note(err)
		}
		for _, e := range entries {
			if path := filepath.Join(dir, e.Name()); !compressed(path) {
				if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
					l[path] = info
				} else if source, _ := d.sourceOf(path); source != nil {
					d.note(err)
				}
			}
		}
	}
	return l
}

// claim takes all names of a file out of the listing, and returns one: preferred, if it is among them.
func (l listing) claim(info fs.FileInfo, preferred string) (name string) {
	for path, other := range l {
		if os.SameFile(info, other) {
			if delete(l, path); name == "" || path == preferred || name != preferred && path < name {
				name = path
			}
		}
	}
	return name
}

// rotations are the names that rotation has given to files of a log, the oldest first.
func (l listing) rotations(live string) (paths []string) {
	for path := range l {
		if rotationOf(live, path) {
			paths = append(paths, path)
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return compareAge(live, a, b) })
	return paths
}

// sourceOf returns the first source that names a path, and by which pattern; nil when none does.
func (d *Door) sourceOf(path string) (*Source, string) {
	for i, s := range d.o.Sources {
		for _, pattern := range s.Paths {
			if ok, _ := filepath.Match(pattern, path); ok {
				return &d.o.Sources[i], pattern
			}
		}
	}
	return nil, ""
}
