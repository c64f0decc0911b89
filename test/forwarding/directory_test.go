package forwarding

import (
	"cmp"
	"crypto/rand"
	mathrand "math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/file"
	"github.com/sluicemq/sluice/upstream/forward"
)

// directories has the directoryCluster of each path.
var directories sync.Map

// A directoryCluster is a network share, whose file system limits the size of files.
type directoryCluster struct {
	t          *testing.T
	name, path string

	mu        sync.Mutex
	disk      *memfs.Disk
	mount     *memfs.Mount   // nil while its server is down
	faults    *mathrand.Rand // nil unless it is degraded
	renames   int
	published map[string]publication // by path
}

type publication struct {
	number int
	at     time.Time
}

func startDirectory(t *testing.T, _ *memnet.Network, name, _ string) cluster {
	c := &directoryCluster{t: t, name: name, path: "/" + rand.Text(), published: map[string]publication{}}
	c.use(memfs.New())
	must(t, c.mount.MkdirAll(c.path))
	must(t, c.mount.SyncDir("/"))
	directories.Store(c.path, c)
	t.Cleanup(func() { directories.Delete(c.path) })
	return c
}

func (c *directoryCluster) use(disk *memfs.Disk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disk != nil {
		c.disk.Kill()
	}
	c.disk = disk
	c.mount = disk.Mount(func(memfs.Op) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.faults != nil && c.faults.IntN(16) == 0 {
			return pick(c.faults, syscall.ENOSPC, syscall.EIO, syscall.EROFS)
		}
		return nil
	})
}

// openDirectory implements node.Options.DirectoryFS.
func (p *plug) openDirectory(path string) (segment.FS, error) {
	found, _ := directories.Load(path)
	c := found.(*directoryCluster)
	l, _ := p.Network.(*link)
	return c.open(func() bool { return p.pulled.Load() || !strings.HasPrefix(c.name, sparePrefix) && l.isDown() })
}

func (l *link) isDown() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(append(l.blockedUntil[:], l.refuseUntil), time.Now().Before)
}

func (c *directoryCluster) open(cutOff func() bool) (segment.FS, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mount == nil || cutOff() {
		return nil, syscall.EHOSTDOWN
	}
	return &share{c.mount, c, cutOff}, nil
}

// A share is one use of a directoryCluster. Once it is cut off it cannot rename, and so neither commit nor publish.
type share struct {
	segment.FS
	cluster *directoryCluster
	cutOff  func() bool
}

func (s *share) Rename(from, to string) error {
	if s.cutOff() {
		return syscall.EHOSTDOWN
	}
	if err := s.FS.Rename(from, to); err != nil {
		return err
	}
	c := s.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renames++
	c.published[to] = publication{c.renames, time.Now()}
	return nil
}

func (s *share) Create(name string) (segment.File, error) {
	f, err := s.FS.Create(name)
	return limitedFile{f}, err
}

func (s *share) Open(name string) (segment.File, error) {
	f, err := s.FS.Open(name)
	return limitedFile{f}, err
}

type limitedFile struct{ segment.File }

func (f limitedFile) WriteAt(p []byte, at int64) (int, error) {
	if len(p) > maxBody {
		return 0, syscall.EFBIG
	}
	return f.File.WriteAt(p, at)
}

func (c *directoryCluster) settings(string) object { return object{"url": "file://" + c.path} }

func (c *directoryCluster) newSender(l *link) (forward.Sender, error) {
	return file.New(file.Options{Dir: c.path, FS: func(string) (segment.FS, error) { return c.open(l.isDown) }}), nil
}

func (c *directoryCluster) stored() (records []record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var paths []string
	origins, err := c.mount.ReadDir(c.path)
	must(c.t, err)
	for _, origin := range origins {
		if origin.Name() == ".sluice" {
			continue
		}
		files, err := c.mount.ReadDir(filepath.Join(c.path, origin.Name()))
		must(c.t, err)
		for _, f := range files {
			paths = append(paths, filepath.Join(c.path, origin.Name(), f.Name()))
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return cmp.Compare(c.published[a].number, c.published[b].number) })
	for _, path := range paths {
		records = append(records, record{partition: c.name, stored: c.published[path].at, body: c.disk.ReadFile(path)})
	}
	return records
}

func (c *directoryCluster) crashDuring(rng *mathrand.Rand, work func(), downtime time.Duration) {
	work()
	c.mu.Lock()
	c.mount = nil
	c.mu.Unlock()
	c.disk.CutPower(rng)
	time.Sleep(downtime)
	c.use(c.disk)
}

// backUp takes a snapshot. One from before the first message lacks the identity, which an operator then confirms.
func (c *directoryCluster) backUp(*mathrand.Rand) func() {
	backup := c.disk.Clone()
	return func() {
		hidden := filepath.Join(c.path, ".sluice")
		identities, _ := c.mount.ReadDir(hidden) // there may be none
		restored := backup.Mount(func(memfs.Op) error { return nil })
		for _, id := range identities {
			must(c.t, restored.MkdirAll(filepath.Join(hidden, id.Name())))
		}
		c.use(backup.Clone())
	}
}

func (c *directoryCluster) degrade(rng *mathrand.Rand) func() {
	set := func(faults *mathrand.Rand) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.faults = faults
	}
	set(mathrand.New(mathrand.NewPCG(rng.Uint64(), 0)))
	return func() { set(nil) }
}
