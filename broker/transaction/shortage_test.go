package transaction

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// shortFS cannot open the log's third file.
type shortFS struct {
	segment.FS
	failures atomic.Int64
}

func (f *shortFS) Open(name string) (segment.File, error) {
	if strings.HasSuffix(name, "commitlog/"+segment.FileName(2*64<<10)) {
		f.failures.Add(1)
		return nil, syscall.EMFILE
	}
	return f.FS.Open(name)
}

func TestHalfMessageStaysOpenWhileDescriptorsAreShort(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		b := start(t, t.TempDir(), nil)
		const n = 170 // so that a start does not read the third file
		for i := range n {
			b.begin(fmt.Sprint(i), "padding", strings.Repeat("x", 30_000))
		}
		b.rounds(1)
		b.stop()
		disk := &shortFS{FS: segment.OS()}
		b = start(t, b.dir, func(o *spool.Options, _ *Options) { o.FS = disk })
		b.join(1)
		b.rounds(8)
		if st := b.Stats(); st.Open != n || st.Lost != 0 || disk.failures.Load() == 0 {
			t.Errorf("%+v after %d failures", st, disk.failures.Load())
		}
	})
}
