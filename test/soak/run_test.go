//go:build soak

package soak

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

const (
	// timeout bounds each wait for a condition. See also overload.
	timeout = 5 * time.Minute
	// requestTimeout bounds a request whose failure does not fail the test.
	requestTimeout = 5 * time.Second
	pollInterval   = time.Second
)

// A run has the seed, the files and the lifetime of one soak. Any goroutine may call its methods.
// The first failure ends the run, and each goroutine then exits at its next wait.
type run struct {
	t          *testing.T
	seed       uint64
	dir        string // for configurations and logs
	ctx        context.Context
	cancel     context.CancelFunc
	background sync.WaitGroup
}

func newRun(t *testing.T) *run {
	r := &run{t: t, seed: cmp.Or(*seedFlag, 1+rand.Uint64N(1e9))}
	r.ctx, r.cancel = context.WithCancel(t.Context())
	parent, err := filepath.Abs(*logsFlag)
	fixture.Must(t, err, os.MkdirAll(parent, 0o755))
	r.dir, err = os.MkdirTemp(parent, fmt.Sprintf("%d-", r.seed))
	fixture.Must(t, err)
	r.logf("seed %d for %v, with logs in %s", r.seed, *durationFlag, r.dir)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs and disks are in %s; to repeat the faults above: make soak TESTFLAGS='-seed %d -duration %v'", r.dir, r.seed, *durationFlag)
			return
		}
		fixture.Must(t, os.RemoveAll(r.dir))
	})
	return r
}

// random returns a generator that depends only on the seed and the purpose.
func (r *run) random(purpose string) *rand.Rand {
	return rand.New(rand.NewPCG(r.seed, uint64(crc32.ChecksumIEEE([]byte(purpose)))))
}

func (r *run) path(name string) string { return filepath.Join(r.dir, name) }

// logf prints a line of the schedule, with the time by which to find it in the hosts' logs.
func (r *run) logf(format string, args ...any) {
	_, _ = fmt.Fprintln(r.t.Output(), time.Now().Format(ledger.TimeFormat), fmt.Sprintf(format, args...))
}

// fatalf ends the run and the calling goroutine.
func (r *run) fatalf(format string, args ...any) {
	if r.ctx.Err() == nil {
		r.t.Errorf("%s FAILED: %s", time.Now().Format(ledger.TimeFormat), fmt.Sprintf(format, args...))
	}
	r.cancel()
	r.exit()
}

func (r *run) exit() {
	if r.t.Failed() {
		r.t.FailNow()
	}
	runtime.Goexit()
}

func (r *run) must(err error) {
	if err != nil {
		r.fatalf("%v", err)
	}
}

func (r *run) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
	if r.ctx.Err() != nil || r.t.Failed() {
		r.exit()
	}
}

// await polls check until it returns nil, and fails the run after timeout.
func (r *run) await(what string, check func() error) {
	if err := r.poll(timeout, check); err != nil {
		r.fatalf("waited %v for %s: %v", timeout, what, err)
	}
}

// poll calls check until it returns nil or the time is up, and returns its last result.
func (r *run) poll(limit time.Duration, check func() error) error {
	for pause := pollInterval / 8; ; pause = min(2*pause, pollInterval) {
		began := time.Now()
		if err := check(); err == nil || limit <= 0 {
			return err
		}
		r.sleep(pause)
		limit -= time.Duration(float64(time.Since(began)) / r.overload())
	}
}

// overload returns the factor by which waits are stretched. On a starved machine, hosts miss each other's
// heartbeats and hold one election after another, so nothing can be expected to heal.
func (r *run) overload() float64 {
	const bearable = 8 // load average per core
	var info unix.Sysinfo_t
	r.must(unix.Sysinfo(&info))
	load := float64(info.Loads[0]) / (1 << unix.SI_LOAD_SHIFT)
	return max(1, load/float64(bearable*runtime.NumCPU()))
}
