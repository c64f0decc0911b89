package powercut

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Disk is a tree of files below a real directory. It is told of each change
// and does none itself. It is not safe for concurrent use.
type Disk struct {
	root    string
	names   map[string]*File // as processes see them; directories are nil
	durable map[string]*File // as they were at the last sync
	pending []change         // changes since
	virtual bool             // there are no real files
}

// A change of names happens as a whole or not at all.
type change struct {
	dirs []string
	set  map[string]*File
	del  []string
}

// Load takes in what is under root, all of it being durable.
func Load(root string) (*Disk, error) {
	d := &Disk{root: root, durable: make(map[string]*File)}
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			d.durable[path] = nil
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		d.durable[path] = &File{path: path, size: info.Size(), durableSize: info.Size()}
		return nil
	})
	d.names = maps.Clone(d.durable)
	return d, err
}

// Virtual returns a disk with only the directory root, for a caller that keeps the content of
// files in memory. Use Survivors instead of Cut.
func Virtual(root string) *Disk {
	return &Disk{root: root, names: map[string]*File{root: nil}, durable: map[string]*File{root: nil}, virtual: true}
}

// DurableFile returns the file that had a name at the last sync of its directory, or nil.
func (d *Disk) DurableFile(name string) *File { return d.durable[name] }

// File is the file of that name, or nil.
func (d *Disk) File(name string) *File { return d.names[name] }

// Exists tells whether there is a file or directory of that name.
func (d *Disk) Exists(name string) bool {
	_, there := d.names[name]
	return there
}

// Under are the names of a directory and all that is in it, the deepest first.
func (d *Disk) Under(name string) []string {
	var names []string
	for n := range d.names {
		if n == name || strings.HasPrefix(n, strings.TrimSuffix(name, "/")+"/") {
			names = append(names, n)
		}
	}
	slices.Sort(names)
	slices.Reverse(names)
	return names
}

func (d *Disk) change(c change) {
	c.apply(d.names)
	d.pending = append(d.pending, c)
}

func (c *change) apply(names map[string]*File) {
	for n, f := range c.set {
		names[n] = f
	}
	for _, n := range c.del {
		delete(names, n)
	}
}

// Created notes a new, empty file.
func (d *Disk) Created(name string) *File {
	f := &File{path: name}
	d.change(change{dirs: []string{filepath.Dir(name)}, set: map[string]*File{name: f}})
	return f
}

// Made notes a new directory, and those above it that are new.
func (d *Disk) Made(dir string) {
	if !strings.HasPrefix(dir, d.root) || d.Exists(dir) {
		return
	}
	d.Made(filepath.Dir(dir))
	d.change(change{dirs: []string{filepath.Dir(dir)}, set: map[string]*File{dir: nil}})
}

// Remove does real, which removes a file or an empty directory, and notes it.
func (d *Disk) Remove(name string, real func() error) error {
	if err := d.pin(name); err != nil {
		return err
	}
	if err := real(); err != nil {
		return err
	}
	d.change(change{dirs: []string{filepath.Dir(name)}, del: []string{name}})
	return nil
}

// Rename does real, which renames a file and may replace another, or a directory
// with all that is in it, and notes it.
func (d *Disk) Rename(oldName, newName string, real func() error) error {
	if err := d.pin(newName); err != nil {
		return err
	}
	if err := real(); err != nil {
		return err
	}
	c := change{dirs: []string{filepath.Dir(oldName), filepath.Dir(newName)}, set: map[string]*File{}, del: d.Under(oldName)}
	for _, n := range c.del {
		f, to := d.names[n], newName+strings.TrimPrefix(n, oldName)
		if f != nil {
			f.path = to
		}
		c.set[to] = f
	}
	d.change(c)
	return nil
}

func (d *Disk) pin(name string) error {
	if f := d.names[name]; f != nil && !d.virtual {
		return f.pin()
	}
	return nil
}

// SyncDir notes that all changes up to the last one in dir are durable.
func (d *Disk) SyncDir(dir string) {
	n := 0
	for i, c := range d.pending {
		if slices.Contains(c.dirs, dir) {
			n = i + 1
		}
	}
	for _, c := range d.pending[:n] {
		c.apply(d.durable)
	}
	d.pending = slices.Clone(d.pending[n:])
}

// A Survivor is a file or directory after a power cut.
type Survivor struct {
	Name string
	File *File // nil for a directory
	size int64
	// sectors replace the visible content.
	sectors map[int64][]byte
}

// Survivors returns what a power cut at this moment might leave, sorted by name.
// The same source of randomness gives the same outcome.
func (d *Disk) Survivors(rng *rand.Rand) (all []Survivor) {
	names := maps.Clone(d.durable)
	for _, c := range d.pending[:rng.IntN(len(d.pending)+1)] {
		c.apply(names)
	}
	o := outcome{rng, []int64{1, pageSectors}[rng.IntN(2)], []float64{0, 0.5, 0.9, 1}[rng.IntN(4)]}
	for _, n := range slices.Sorted(maps.Keys(names)) {
		s := Survivor{Name: n, File: names[n]}
		if s.File != nil {
			s.size, s.sectors = s.File.choose(o)
		}
		all = append(all, s)
	}
	return all
}

// Cut writes the Survivors into dst, which must not exist.
func (d *Disk) Cut(rng *rand.Rand, dst string) error {
	for _, s := range d.Survivors(rng) {
		rel, err := filepath.Rel(d.root, s.Name)
		if err != nil {
			return err
		}
		to := filepath.Join(dst, rel)
		if s.File != nil {
			err = s.dump(to)
		} else {
			err = os.MkdirAll(to, 0o755)
		}
		if err != nil {
			return fmt.Errorf("powercut: copy %s: %w", s.Name, err)
		}
	}
	return nil
}
