// Package wallclock gives a child process a wall clock that a test can set. That moves time.Now in the whole process.
// The monotonic clock, the times of files and the machine's own clock stay as they are.
package wallclock

import (
	"os"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/test/soak/wallclock/hook"
)

// A Clock is the wall clock of the processes that come from Build and have its Environ. It is safe for concurrent use.
type Clock struct {
	path    string
	seconds *atomic.Int64
}

// New creates the file of a clock that shows the machine's time.
func New(path string) (*Clock, error) {
	if err := os.WriteFile(path, make([]byte, hook.FileSize), 0o600); err != nil {
		return nil, err
	}
	seconds, err := hook.Map(path)
	return &Clock{path, seconds}, err
}

// Environ returns this process's environment, with the variable that selects the clock.
func (c *Clock) Environ() []string { return append(os.Environ(), hook.Variable+"="+c.path) }

// Set steps the clock at once to some whole seconds ahead of the machine's.
func (c *Clock) Set(ahead time.Duration) { c.seconds.Store(int64(ahead / time.Second)) }

// Ahead returns how far the clock is ahead of the machine's.
func (c *Clock) Ahead() time.Duration { return time.Duration(c.seconds.Load()) * time.Second }
