// Package certs loads the certificates and certificate authorities (CAs) of a node, reloads them when their files
// change, reports their problems, and builds the TLS configurations that use them.
//
// Lock order: Cache.loading, then Cache.mu. A TLS handshake takes neither.
package certs

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A Cache holds the certificates and CAs of a node, and reloads them when their files change. It is safe for concurrent use.
type Cache struct {
	log          *slog.Logger
	inUseChanged wake.Signal // notifies Run that the set of entries in use may have changed
	renewed      func()      // called when a certificate has changed

	upstreams atomic.Pointer[[]pemFiles] // the files of the current upstreams

	loading sync.Mutex // held while files are read
	mu      sync.Mutex
	entries []*certificate
}

// NewCache returns an empty cache. Reload calls renewed, without a lock, after it has adopted new content.
func NewCache(log *slog.Logger, renewed func()) *Cache {
	cache := &Cache{log: log, renewed: renewed, inUseChanged: wake.NewSignal()}
	cache.upstreams.Store(new([]pemFiles))
	return cache
}

// lookup returns the entry for files, or nil if they have not been loaded.
func (cache *Cache) lookup(files pemFiles) *certificate {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if i := slices.IndexFunc(cache.entries, func(c *certificate) bool { return c.pemFiles == files }); i >= 0 {
		return cache.entries[i]
	}
	return nil
}

// get returns the certificate in these files, loading it on first use.
func (cache *Cache) get(files pemFiles) (*certificate, error) {
	if c := cache.lookup(files); c != nil {
		return c, nil
	}
	return cache.load(files)
}

// getForListener is like get, and keeps the files in use until the node stops.
func (cache *Cache) getForListener(files pemFiles) (*certificate, error) {
	c, err := cache.get(files)
	if err == nil && !c.usedByListener.Swap(true) {
		cache.inUseChanged.Notify()
	}
	return c, err
}

// load is like get, but always reads the files.
func (cache *Cache) load(files pemFiles) (*certificate, error) {
	cache.loading.Lock()
	defer cache.loading.Unlock()
	if c := cache.lookup(files); c != nil {
		_, err := cache.reloadOne(c)
		return c, err
	}
	c := &certificate{pemFiles: files}
	if _, err := c.load(); err != nil {
		return nil, err
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.entries = append(cache.entries, c)
	cache.inUseChanged.Notify()
	return c, nil
}

// SetUpstreams selects the upstreams whose files are watched and reported.
func (cache *Cache) SetUpstreams(c *configs.Config) {
	var files []pemFiles
	for _, u := range c.Forwarding().Upstreams {
		if u.TLS.Enabled {
			files = append(files, pemFiles{certFile: u.TLS.CA}, pemFiles{certFile: u.TLS.Cert, keyFile: u.TLS.Key})
		}
	}
	cache.upstreams.Store(&files)
	cache.inUseChanged.Notify()
}

// inUse returns the entries of listeners and of the current upstreams.
func (cache *Cache) inUse() []*certificate {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	upstreams := *cache.upstreams.Load()
	return slices.DeleteFunc(slices.Clone(cache.entries), func(c *certificate) bool {
		return !c.usedByListener.Load() && !slices.Contains(upstreams, c.pemFiles)
	})
}

// Run reloads changed certificates until ctx ends. It uses no inotify instance while there are none.
func (cache *Cache) Run(ctx context.Context) error {
	for len(cache.inUse()) == 0 {
		select {
		case <-ctx.Done():
			return nil
		case <-cache.inUseChanged:
		}
	}
	return configs.WatchFiles(ctx, cache.watchedFiles, cache.inUseChanged, cache.Reload)
}

func (cache *Cache) watchedFiles() (files []string) {
	for _, c := range cache.inUse() {
		files = append(files, c.certFile)
		if c.keyFile != "" {
			files = append(files, c.keyFile)
		}
	}
	return files
}

// Reload reads all files in use again. An entry whose files cannot be loaded keeps its content.
func (cache *Cache) Reload() {
	cache.loading.Lock()
	renewed := false
	for _, c := range cache.inUse() {
		adopted, _ := cache.reloadOne(c) // Problems reports the error
		renewed = renewed || adopted
	}
	cache.loading.Unlock()
	if renewed {
		cache.renewed()
	}
}

// reloadOne reads the files of c, and reports whether it has adopted new content. The caller holds cache.loading.
func (cache *Cache) reloadOne(c *certificate) (adopted bool, err error) {
	const kept = "certificate not reloaded, the old one is kept"
	changed, err := c.load()
	if err != nil {
		if last := c.loadError.Swap(&err); last == nil || (*last).Error() != err.Error() {
			cache.log.Error(kept, "file", c.certFile, "reason", err)
		}
		return false, err
	}
	c.loadError.Store(nil)
	s := c.state()
	if changed && s.pending != nil {
		cache.log.Error(kept, "file", c.certFile, "reason", cmp.Or(s.pending.leftOut, "the new one has expired or is not yet valid"))
	} else if changed {
		cache.log.Info("certificate reloaded", "file", c.certFile, "valid_until", s.current.certs[0].NotAfter)
	}
	return changed && s.pending == nil, nil
}
