package storedir

import (
	"errors"
	"io/fs"
	"sync"

	"golang.org/x/sync/errgroup"
)

// parallelSyncs is the number of concurrent syncs, which the file system merges into one journal commit.
const parallelSyncs = 32

// SyncAll calls syncOne for each key and returns the keys that failed. A deleted file is no failure.
// It takes at most a quarter of openFiles descriptors, plus one.
func SyncAll[K comparable](keys map[K]struct{}, openFiles int, syncOne func(K) error) (failed []K, err error) {
	var mu sync.Mutex
	var errs []error
	var g errgroup.Group
	g.SetLimit(min(parallelSyncs, 1+openFiles/4, 1+len(keys)/(2*parallelSyncs))) // few files are not worth the threads
	for k := range keys {
		g.Go(func() error {
			if err := syncOne(k); err != nil && !errors.Is(err, fs.ErrNotExist) {
				mu.Lock()
				errs, failed = append(errs, err), append(failed, k)
				mu.Unlock()
			}
			return nil
		})
	}
	_ = g.Wait() // the functions return nil
	return failed, errors.Join(errs...)
}
