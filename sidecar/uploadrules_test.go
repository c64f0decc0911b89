package sidecar

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"
	"testing/iotest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

// offer announces a file whose body cannot be read, so only a rejection before the body has a status.
func (i *instance) offer(size int) uploadResult {
	return i.putFile("a", iotest.ErrReader(io.ErrNoProgress), size, "Expect", "100-continue")
}

// fileLimit returns the size of the largest file that the sidecar takes now.
func (i *instance) fileLimit(t *testing.T) int {
	t.Helper()
	result := i.offer(1 << 40)
	result.want(t, http.StatusRequestEntityTooLarge, "half of the free space")
	return sure(strconv.Atoi(regexp.MustCompile(`\d+`).FindString(result.Error)))
}

func TestTopicTakesNoFilesUnlessAllPiecesArrive(t *testing.T) {
	for cause, change := range map[string]func(*setup){
		"when_full: drop-oldest": fileStream(streams.Policy{WhenFull: streams.DropOldest}),
		"a ttl":                  fileStream(streams.Policy{TTL: time.Hour}),
		"order: none":            fileStream(streams.Policy{Order: streams.OrderNone}),
		"order: latest-wins":     fileStream(streams.Policy{Order: streams.LatestWins}),
		"on_change":              fileStream(streams.Policy{OnChange: streams.OnChange{Fields: []string{"x"}}}),
		"the key filter":         func(s *setup) { s.Lanes[0].Filter = "a = 1" },
		"the key body":           func(s *setup) { s.Lanes[0].Body = "{topic}" },
		"the key set":            func(s *setup) { s.Lanes[0].Set = []string{"a=1"} },
		"the key remove":         func(s *setup) { s.Lanes[0].Remove = []string{"a"} },
		"no route":               func(s *setup) { s.Lanes[0].Topics = []string{"orders"} },
		"upstream core, which":   func(s *setup) { s.TakeFiles = nil },
		"upstream spare, which": func(s *setup) {
			s.Upstreams["spare"], s.Lanes[0].Failover = lanes.Upstream{Name: "spare", Sender: newScript(nil)}, []string{"spare"}
		},
		"upstream second, which": func(s *setup) {
			s.Upstreams["second"], s.Lanes = lanes.Upstream{Name: "second", Sender: newScript(nil)}, append(s.Lanes, s.Lanes[0])
			s.Lanes[1].Upstream = "second"
		},
	} {
		t.Run(cause, func(t *testing.T) {
			uploadTest(t, func(t *testing.T, s *instance, _ *script) { s.offer(10).want(t, http.StatusBadRequest, cause) }, change)
		})
	}
}

func TestUpstreamIsAskedOnceWhetherItIsASluiceHost(t *testing.T) {
	fixture.Slow(t)
	for kind, startHost := range map[string]func(*testing.T) (sender func() forward.Sender, stop func()){
		"rocketmq": func(t *testing.T) (func() forward.Sender, func()) {
			c := startCluster(t)
			return func() forward.Sender {
				return sure(rocketmq.New(rocketmq.Options{NameServers: []string{c.namesrv}, Network: network}))
			}, c.stop
		},
		"http": func(t *testing.T) (func() forward.Sender, func()) {
			hub := start(t, t.TempDir(), nil, nil)
			return func() forward.Sender {
				return sure(httpdriver.New(httpdriver.Options{URL: hub.http + "/v1/topics/{topic}/messages", Network: network}))
			}, hub.stop
		},
	} {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				sender, stopHost := startHost(t)
				dir, unchanged := t.TempDir(), slowRetries(func(*setup) {})
				s := start(t, dir, core(sender()), unchanged)
				s.upload("a", fileOf(50_000)).want(t, http.StatusCreated, "")
				s.drained("core", "files")
				s.stop()
				stopHost()
				start(t, dir, core(sender()), unchanged).upload("b", fileOf(10)).want(t, http.StatusCreated, "")
				start(t, t.TempDir(), core(sender()), unchanged).offer(10).want(t, http.StatusServiceUnavailable, "not known to be a Sluice host")
			})
		})
	}
}

func TestOtherHTTPServerTakesNoFiles(t *testing.T) {
	bubble(t, func(t *testing.T) {
		sender := sure(httpdriver.New(httpdriver.Options{URL: "http://127.0.0.1:1/hook", Network: network}))
		start(t, t.TempDir(), core(sender), nil).offer(10).want(t, http.StatusBadRequest, "neither a Sluice host nor a directory")
	})
}

func TestFileMayTakeHalfOfItsStream(t *testing.T) {
	const half = 512 << 10
	for name, policy := range map[string]streams.Policy{"bytes": {MaxBytes: 2 * half}, "messages": {MaxMessages: 64}} {
		for form, size := range map[string]int{"length": half, "chunks": -1} {
			t.Run(name+" "+form, func(t *testing.T) {
				uploadTest(t, func(t *testing.T, s *instance, up *script) {
					s.offer(half+1).want(t, http.StatusRequestEntityTooLarge, "stream files (max_bytes, max_messages)")
					s.putFile("a", bytes.NewReader(fileOf(half)), size).want(t, http.StatusCreated, "")
					s.upload("a", fileOf(half)).want(t, http.StatusOK, "") // a repeat needs no space
					s.offer(half/2).want(t, http.StatusRequestEntityTooLarge, "stream files")
					if !s.offer(half).retry || s.offer(half+1).retry {
						t.Error("want Retry-After exactly for the file that fits once the backlog has gone")
					}
					wantFiles(t, s, up, fileOf(half))
				}, fileStream(policy))
			})
		}
	}
}

func TestChunkedUploadEndsWhereItCrossesTheLimit(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		(<-s.beginUpload("a", -1, fileOf(3*uploadBatch+1)).done).want(t, http.StatusRequestEntityTooLarge, "stream files")
		wantBroken(t, s, up, "half of the free space")
	}, fileStream(streams.Policy{MaxBytes: 4 * uploadBatch}))
}

func TestUploadsInProgressShareTheSpace(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		content := fileOf(2 * uploadBatch)
		first := s.beginUpload("a", len(content), content[:8192])
		limit := s.fileLimit(t)
		if limit != uploadBatch {
			t.Errorf("a second file may have %d bytes, want %d", limit, uploadBatch)
		}
		s.upload("a", fileOf(limit)).want(t, http.StatusCreated, "")
		first.finish(content[8192:]).want(t, http.StatusCreated, "")
		wantFiles(t, s, up, fileOf(limit), content)
	}, fileStream(streams.Policy{MaxBytes: 6 * uploadBatch}))
}

func TestUploadsInProgressAreBounded(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, _ *script) {
		var last slowUpload
		for i := range 32 {
			last = s.beginUpload(fmt.Sprint(i), -1, []byte("x"))
		}
		s.offer(10).want(t, http.StatusTooManyRequests, "32 uploads")
		last.finish(nil).want(t, http.StatusCreated, "")
		s.upload("a", nil).want(t, http.StatusCreated, "")
	})
}

// besideDroppingStream gives a sidecar a store of 8 MiB, in which the topic "readings" yields to all others.
func besideDroppingStream(s *setup) {
	s.Spool.MaxBytes = 8 << 20
	s.Streams.Policies = []streams.Policy{{Name: "readings", Topics: []string{"readings"}, WhenFull: streams.DropOldest}}
}

func (i *instance) sendMiB(topic string, count int) {
	for range 16 * count {
		i.must(topic, string(fileOf(64<<10)))
	}
	fixture.Must(i.t, i.spool.AwaitDispatch(i.t.Context())) // unread messages count once they are in their queues
}

func (i *instance) wantNothingDropped(t *testing.T) {
	t.Helper()
	time.Sleep(20 * time.Second)
	dropped, _ := i.sidecar.router.Streams.Dropped()
	if dropped > 0 {
		t.Errorf("%d messages were dropped", dropped)
	}
}

func TestLargestFilesMakeTheSpoolDropNothing(t *testing.T) {
	fixture.Slow(t)
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		s.sendMiB("readings", 1)
		s.sendMiB("unrouted", 1)
		var contents [][]byte
		limit := s.fileLimit(t)
		if limit < 2<<20 || limit > 3<<20 {
			t.Errorf("a file may have %d bytes", limit)
		}
		for ; limit > 1000; limit = s.fileLimit(t) {
			contents = append(contents, fileOf(limit))
			s.upload("a", fileOf(limit)).want(t, http.StatusCreated, "")
		}
		s.wantNothingDropped(t)
		wantFiles(t, s, up, contents...)
	}, besideDroppingStream, func(s *setup) { s.Lanes[0].Topics = []string{"files", "readings"} })
}

func TestUploadEndsIfOtherMessagesTakeItsSpace(t *testing.T) {
	fixture.Slow(t)
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		content := fileOf(3 << 20)
		u := s.beginUpload("a", len(content), content[:2*uploadBatch])
		s.sendMiB("readings", 4)
		sure(u.Write(content[2*uploadBatch:][:8192]))
		(<-u.done).want(t, http.StatusServiceUnavailable, "taken the space")
		s.wantNothingDropped(t)
		wantBroken(t, s, up, "taken the space")
	}, besideDroppingStream)
}
