package sidecar

import (
	"bytes"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestRepeatStoresNothingWhileTheFileWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir, up, content := t.TempDir(), newScript(takeNothing), fileOf(uploadBatch+1)
		s := start(t, dir, core(up), takingFiles())
		first := s.putFile("a", bytes.NewReader(content), -1)
		s.upload("a", content).want(t, http.StatusOK, "")
		s.stop()

		s = start(t, dir, core(up), takingFiles())
		repeat := s.putFile("a?sha256="+strings.ToUpper(first.SHA256), bytes.NewReader(content), -1)
		first.status, first.Repeated = http.StatusOK, true
		if repeat != first {
			t.Errorf("the repeat gets %+v, want %+v", repeat, first)
		}
		s.putFile("a?sha256="+first.SHA256, strings.NewReader("other"), 5).want(t, http.StatusBadRequest, "digest")
		wantFiles(t, s, up, content)

		up.rejudge(takeNothing)
		s.upload("a", content).want(t, http.StatusCreated, "") // the first has been forwarded
		s.upload("b", content).want(t, http.StatusCreated, "")
		wantFiles(t, s, up, content, content, content)
	})
}

func TestRepeatStoresNothingWhileOneRouteLacksTheFile(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": newScript(nil), "late": newScript(takeNothing)}, takingFiles())
		s.upload("a", fileOf(10)).want(t, http.StatusCreated, "")
		s.drained("core", "files")
		s.upload("a", fileOf(10)).want(t, http.StatusOK, "")
	})
}

func TestRepeatIsStoredIfTheFirstMayNotArrive(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *instance, *script){
		"a piece is a dead letter": func(_ *testing.T, s *instance, up *script) {
			up.rejudge(func(_ int, _ string, batch []message.Message) verdict {
				if batch[0].QueueOffset == 0 {
					return verdict{err: &forward.RejectedError{Reason: "no"}}
				}
				return verdict{}
			})
			s.parked("core", 1)
		},
		"pieces are dropped": func(t *testing.T, s *instance, _ *script) {
			settings := s.sidecar.Settings()
			lowered := settings
			lowered.Streams.Policies = []streams.Policy{{Name: "files", Topics: []string{"files"}, WhenFull: streams.DropOldest, MaxMessages: 2}}
			s.sidecar.Apply(lowered)
			await(t, "a gap", func() bool { return s.sidecar.router.Streams.LostTo(streams.Overflowed) > 0 })
			s.sidecar.Apply(settings)
		},
		"its topic is deleted": func(_ *testing.T, s *instance, _ *script) {
			s.request(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "files"}, nil)
			s.upload("b", fileOf(100_000))
		},
	} {
		t.Run(name, func(t *testing.T) {
			uploadTest(t, func(t *testing.T, s *instance, up *script) {
				s.upload("a", fileOf(100_000)).want(t, http.StatusCreated, "")
				lose(t, s, up)
				s.upload("a", fileOf(100_000)).want(t, http.StatusCreated, "")
			}, fileStream(streams.Policy{}), oneQueue(10))
		})
	}
}

func TestStopClosesAnUploadInProgress(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir, up := t.TempDir(), newScript(takeNothing)
		s := start(t, dir, core(up), takingFiles())
		u := s.beginUpload("a", -1, fileOf(uploadBatch+1))
		s.stop()
		(<-u.done).want(t, http.StatusServiceUnavailable, "the sidecar stops")
		wantBroken(t, start(t, dir, core(up), takingFiles()), up, "the sidecar stops")
	})
}

func TestClosingMessageWaitsForSpaceInItsStream(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		u := s.beginUpload("a", -1, fileOf(uploadBatch+1))
		for range 64 - 16 {
			s.must("files", "other")
		}
		u.finish(nil).want(t, http.StatusRequestEntityTooLarge, "stream files")
		time.Sleep(10 * time.Second)
		up.rejudge(nil)
		time.Sleep(time.Minute)
		wantBroken(t, s, up, "stream files")
	}, fileStream(streams.Policy{MaxMessages: 64}))
}

func onDisk(disk *faultfs.FS, flush spool.FlushMode) func(*setup) {
	return func(s *setup) { s.FS, s.Spool.FS, s.Spool.Flush = disk, disk, flush }
}

func TestUploadStoresNothingUnlessItIsSavedAsOpen(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir, up := t.TempDir(), newScript(nil)
		disk := sure(faultfs.New(dir))
		s := start(t, dir, core(up), takingFiles(onDisk(disk, spool.FlushSync)))
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, "uploads.json") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		s.upload("a", fileOf(10)).want(t, http.StatusServiceUnavailable, "cannot save the list of uploads")
		disk.SetHook(nil)
		s.upload("a", fileOf(11)).want(t, http.StatusCreated, "")
		wantFiles(t, s, up, fileOf(11))
	})
}

// TestPowerCutLeavesNoUploadOpen cuts the power before each flush of an upload, and after its response.
func TestPowerCutLeavesNoUploadOpen(t *testing.T) {
	fixture.Slow(t)
	for name, flush := range map[string]spool.FlushMode{"sync": spool.FlushSync, "async": spool.FlushAsync} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				dir, content, random := t.TempDir(), fileOf(2*uploadBatch+1), rand.New(rand.NewPCG(1, 2))
				disk := sure(faultfs.New(dir))
				s := start(t, dir, core(newScript(takeNothing)), takingFiles(onDisk(disk, flush), oneQueue(100)))
				s.must("files", "creates the topic")
				var cuts []string
				var mu sync.Mutex
				cut := func() {
					mu.Lock()
					defer mu.Unlock()
					cuts = append(cuts, filepath.Join(t.TempDir(), "store"))
					fixture.Must(t, disk.Crash(random, cuts[len(cuts)-1]))
				}
				disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
					if op.Kind == faultfs.Sync {
						cut()
					}
					return nil
				})
				s.upload("a", content).want(t, http.StatusCreated, "")
				disk.SetHook(nil)
				acknowledged := filepath.Join(t.TempDir(), "store")
				fixture.Must(t, disk.Crash(rand.New(rand.NewPCG(3, 4)), acknowledged))
				s.stop()

				broken := 0
				for _, left := range cuts {
					up := newScript(nil)
					s = start(t, left, core(up), takingFiles(oneQueue(100)))
					for _, f := range receivedFiles(t, s, up) {
						if f.sha256 == "" && len(f.errors) != 1 {
							t.Errorf("after %d bytes, the upload has the errors %q", len(f.content), f.errors)
						}
						broken += len(f.errors)
					}
					s.stop()
				}
				if broken == 0 {
					t.Errorf("none of %d cuts has broken the upload", len(cuts))
				}
				up := newScript(takeNothing)
				s = start(t, acknowledged, core(up), takingFiles(oneQueue(100)))
				s.upload("a", content).want(t, http.StatusOK, "")
				wantFiles(t, s, up, content)
			})
		})
	}
}

func TestUploadsEndWhileTheirStreamWaitsForTheUpstream(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		content := fileOf(uploadBatch + 1)
		s.putFile("a?sha256="+digestOf(nil), bytes.NewReader(content), len(content)).want(t, http.StatusBadRequest, "digest")
		time.Sleep(10 * time.Second)
		wantBroken(t, s, up, "digest")
		up.rejudge(takeNothing)
		s.upload("a", content).want(t, http.StatusCreated, "")
	}, fileStream(streams.Policy{Ack: protocol.LevelUpstream}))
}
