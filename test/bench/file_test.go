package bench

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	fileName = "picture.jpg"
	fileCuts = 5
	// maxFileOverhead is the most link bytes that Sluice may take for a byte of the file.
	maxFileOverhead = 1.15
	fileTimeout     = 10 * time.Minute
)

// A fileSender starts its servers, of which the receiver listens at target, behind a link at relay. send returns when the
// whole file is in dir.
type fileSender func(b *testing.B, relay, target string, content []byte) (dir string, send func(context.Context) error)

// BenchmarkFile sends an incompressible file over a narrow link with a long round trip and cuts. All programs have their
// default settings.
func BenchmarkFile(b *testing.B) {
	harness.UseBinary(filepath.Join(string(buildPrograms(b)), "sluice"))
	for _, c := range []struct{ megabytes, kilobits int }{{6, 512}, {40, 10_000}} {
		content, rate := make([]byte, c.megabytes*1e6), c.kilobits*1000/8
		_, _ = rand.Read(content) // it never fails
		name := fmt.Sprintf("%dMB-%dkbit", c.megabytes, c.kilobits)
		b.Run(name+"/sluice", func(b *testing.B) {
			overhead := measureFile(b, sluiceSender, content, rate)
			if overhead > maxFileOverhead {
				b.Errorf("the link has carried %.3f times the file's bytes, and the limit is %v", overhead, maxFileOverhead)
			}
		})
		b.Run(name+"/rsync", func(b *testing.B) { measureFile(b, rsyncSender, content, rate) })
	}
}

// measureFile reports the mean time of a transfer, and reports and returns its link bytes for a byte of the file.
func measureFile(b *testing.B, start fileSender, content []byte, rate int) (overhead float64) {
	var took time.Duration
	var linkBytes int64
	for range b.N {
		relay, target := harness.FreeAddrTB(b), harness.FreeAddrTB(b)
		l := startNarrowLink(b, relay, target, rate)
		dir, send := start(b, relay, target, content)
		ctx, cancel := context.WithTimeout(b.Context(), fileTimeout)
		l.bytes.Store(0)
		go cutEvenly(ctx, l, int64(len(content)))
		began := time.Now()
		err := send(ctx)
		took += time.Since(began)
		cancel()
		must(b, err)
		time.Sleep(2 * roundTrip) // for the last responses
		linkBytes += l.bytes.Load()

		arrived, err := os.ReadFile(filepath.Join(dir, fileName))
		must(b, err)
		if !bytes.Equal(arrived, content) {
			b.Fatal("the file has arrived with another content")
		}
	}
	overhead = float64(linkBytes) / float64(b.N*len(content))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took.Seconds()/float64(b.N), "s/file")
	b.ReportMetric(overhead, "link-B/B")
	return overhead
}

// cutEvenly cuts the link fileCuts times, at equal distances within its first size bytes.
func cutEvenly(ctx context.Context, l *link, size int64) {
	for cuts := int64(0); cuts < fileCuts && wake.Sleep(ctx, 5*time.Millisecond); {
		if l.bytes.Load() >= size*(cuts+1)/(fileCuts+1) {
			l.cut()
			cuts++
		}
	}
}

func sluiceSender(b *testing.B, relay, target string, content []byte) (string, func(context.Context) error) {
	site := harness.StartFileSite(b, target, relay)
	return site.Dir, func(ctx context.Context) error {
		err := site.Upload(ctx, fileName, bytes.NewReader(content), int64(len(content)))
		if err != nil {
			return err
		}
		return site.Await(ctx, fileName)
	}
}

// rsyncSender sends to rsync's daemon, and starts the client again as soon as it fails.
func rsyncSender(b *testing.B, relay, target string, content []byte) (string, func(context.Context) error) {
	work, dir := b.TempDir(), b.TempDir()
	config := fmt.Sprintf("[files]\npath = %s\nread only = no\nuse chroot = no\n", dir)
	if os.Getuid() == 0 { // the daemon would become nobody
		config += "uid = 0\ngid = 0\n"
	}
	source := filepath.Join(work, fileName)
	must(b, os.WriteFile(source, content, 0o600))
	must(b, os.WriteFile(filepath.Join(work, "config"), []byte(config), 0o600))
	host, port, err := net.SplitHostPort(target)
	must(b, err)
	startServer(b, work, target, "rsync", "--daemon", "--no-detach", "--config=config", "--log-file=log", "--address="+host, "--port="+port)

	return dir, func(ctx context.Context) (err error) {
		var out []byte
		for range fileCuts + 1 {
			out, err = exec.CommandContext(ctx, "rsync", "--partial", source, "rsync://"+relay+"/files/").CombinedOutput()
			if err == nil {
				return nil
			}
		}
		return fmt.Errorf("rsync fails without a cut: %w: %s", err, out)
	}
}
