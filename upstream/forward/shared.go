package forward

import (
	"sync"

	"github.com/sluicemq/sluice/spool/segment"
)

// A Storage is where a driver may save state of its own for one upstream. It is zero outside a sidecar or broker.
type Storage struct {
	FS       segment.FS
	Dir      string // it may not exist yet
	Upstream string // its name
	// LogEnd is where the spool's log ended at the start. A power cut may have taken records beyond it.
	LogEnd int64
}

// sharedValues has one value for each kind of driver.
type sharedValues struct {
	mu     sync.Mutex
	byKind map[string]any
}

// Shared returns the value that all senders of one kind share for the ledger's upstream, across reloads. open makes it
// at the first successful call.
func Shared[T any](l *Ledger, kind string, open func(Storage) (T, error)) (T, error) {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	if value, ok := l.shared.byKind[kind].(T); ok {
		return value, nil
	}
	value, err := open(Storage{FS: l.o.FS, Dir: l.o.DriverDir, Upstream: l.o.Upstream, LogEnd: l.o.Opened})
	if err == nil {
		l.shared.byKind[kind] = value
	}
	return value, err
}
