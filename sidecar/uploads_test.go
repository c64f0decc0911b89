package sidecar

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// uploadBatch is the size of the batches in which an upload is stored.
const uploadBatch = 16 * filepiece.Size

func fileOf(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(content)
	return content
}

func digestOf(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

// takingFiles lets all upstreams count as Sluice hosts, and applies the changes.
func takingFiles(changes ...func(*setup)) func(*setup) {
	return slowRetries(func(s *setup) {
		for name := range s.Upstreams {
			s.TakeFiles = append(s.TakeFiles, name)
		}
		s.Spool.MaxBytes = 64 << 20
		for _, change := range changes {
			change(s)
		}
	})
}

func fileStream(p streams.Policy) func(*setup) {
	p.Name, p.Topics = "files", []string{"files"}
	return func(s *setup) { s.Streams.Policies = []streams.Policy{p} }
}

func takeNothing(int, string, []message.Message) verdict { return verdict{} }

// An uploadResult is the response to an upload. The status is 0 if there was none.
type uploadResult struct {
	web.FileReceipt
	Error  string `json:"error"`
	status int
	retry  bool // it has Retry-After
}

func (r uploadResult) want(t *testing.T, status int, text string) {
	t.Helper()
	if r.status != status || !strings.Contains(r.Error, text) {
		t.Fatalf("the response is %+v, want %d and %q", r, status, text)
	}
}

// putFile uploads a body to a path below the files of the topic "files". A size of -1 sends chunks.
func (i *instance) putFile(path string, body io.Reader, size int, headers ...string) (result uploadResult) {
	request := sure(http.NewRequest(http.MethodPut, i.http+"/v1/topics/files/files/"+path, body))
	request.ContentLength = int64(size)
	for pair := range slices.Chunk(headers, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	transport := newHTTPClient().Transport.(*http.Transport)
	transport.ExpectContinueTimeout = time.Hour
	response, err := transport.RoundTrip(request)
	if err != nil {
		return uploadResult{Error: err.Error()}
	}
	defer func() { _ = response.Body.Close() }()
	err = json.NewDecoder(response.Body).Decode(&result)
	if err != nil {
		result.Error = err.Error()
	}
	result.status = response.StatusCode
	result.retry = response.Header.Get("Retry-After") != ""
	return result
}

// upload sends a file with its length and digest.
func (i *instance) upload(name string, content []byte) uploadResult {
	return i.putFile(url.PathEscape(name)+"?sha256="+digestOf(content), bytes.NewReader(content), len(content), "Expect", "100-continue")
}

// A slowUpload is one whose body the test writes.
type slowUpload struct {
	*io.PipeWriter
	done chan uploadResult
}

// beginUpload sends the start of a file, and waits until the sidecar has handled it.
func (i *instance) beginUpload(name string, size int, start []byte) slowUpload {
	body, content := io.Pipe()
	u := slowUpload{content, make(chan uploadResult, 1)}
	go func() { u.done <- i.putFile(name, body, size) }()
	i.t.Cleanup(func() { content.CloseWithError(io.ErrClosedPipe) })
	_, _ = content.Write(start) // the result has any failure
	time.Sleep(time.Second)
	synctest.Wait()
	return u
}

func (u slowUpload) finish(rest []byte) uploadResult {
	_, _ = u.Write(rest) // the result has any failure
	_ = u.Close()
	return <-u.done
}

// A receivedFile is an upload as its upstream has it.
type receivedFile struct {
	name, queue string
	content     []byte
	sha256      string   // of its closing message
	errors      []string // of its closing messages
	errorOffset int
}

// receivedFiles waits until the upstream has all messages, and returns the uploads in the order of their first ones. It
// fails the test if a message breaks the format.
func receivedFiles(t *testing.T, s *instance, up *script) (files []*receivedFile) {
	t.Helper()
	up.rejudge(nil)
	time.Sleep(time.Second)
	await(t, "an empty backlog", func() bool { return s.backlog("core", "files") <= 0 })
	byID := map[string]*receivedFile{}
	for id := range 4 {
		queue := fmt.Sprint("files/", id)
		for _, m := range distinct(up.of(queue)) {
			upload, name := m.props[filepiece.PropertyUpload], m.props[filepiece.PropertyName]
			if upload == "" {
				continue
			}
			if byID[upload] == nil {
				byID[upload] = &receivedFile{name: name, queue: queue}
				files = append(files, byID[upload])
			}
			f, offset := byID[upload], sure(strconv.Atoi(m.props[filepiece.PropertyOffset]))
			sum, cause := m.props[filepiece.PropertySHA256], m.props[filepiece.PropertyError]
			switch {
			case f.name != name || f.queue != queue || m.props[message.PropertyShardingKey] != name:
				t.Fatalf("a message of %s in %s is in %s, with %q", f.name, f.queue, queue, m.props)
			case cause != "":
				f.errors, f.errorOffset = append(f.errors, cause), offset
			case offset != len(f.content) || f.sha256 != "" || f.errors != nil || len(m.body) > filepiece.Size:
				t.Fatalf("after %d bytes of %s come %d with %q", len(f.content), name, len(m.body), m.props)
			case sum == "":
				f.content = append(f.content, m.body...)
			case sum != digestOf(f.content) || m.body != sum+"  "+name+"\n":
				t.Fatalf("%s is closed by %q with %q", name, m.body, m.props)
			default:
				f.sha256 = sum
			}
		}
	}
	return files
}

// wantFiles fails the test unless the upstream gets exactly these complete files.
func wantFiles(t *testing.T, s *instance, up *script, contents ...[]byte) {
	t.Helper()
	var got, want []string
	for _, f := range receivedFiles(t, s, up) {
		got = append(got, f.sha256+strings.Join(f.errors, ""))
	}
	for _, content := range contents {
		want = append(want, digestOf(content))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the upstream has %q, want %q", got, want)
	}
}

// wantBroken fails the test unless the upstream gets one upload, which one error closes.
func wantBroken(t *testing.T, s *instance, up *script, cause string) *receivedFile {
	t.Helper()
	files := receivedFiles(t, s, up)
	if len(files) != 1 {
		t.Fatalf("the upstream has %d uploads", len(files))
	}
	f := files[0]
	if f.sha256 != "" || len(f.errors) != 1 || !strings.Contains(f.errors[0], cause) {
		t.Fatalf("the upload is closed by %q and %q, want the cause %q", f.sha256, f.errors, cause)
	}
	return f
}

// uploadTest runs a test with a sidecar whose upstream is down until the test asks for its files.
func uploadTest(t *testing.T, test func(*testing.T, *instance, *script), changes ...func(*setup)) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		up := newScript(takeNothing)
		test(t, start(t, t.TempDir(), core(up), takingFiles(changes...)), up)
	})
}

func TestUploadsOfAnySizeArriveInTheirOrder(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		var contents [][]byte
		for _, size := range []int{0, 1, filepiece.Size, filepiece.Size + 1, uploadBatch, uploadBatch + 1, 2 * uploadBatch} {
			content := fileOf(size)
			want := uploadResult{FileReceipt: web.FileReceipt{Name: "é 1%.jpg", Size: int64(size), SHA256: digestOf(content)}, status: http.StatusCreated}
			whole := s.upload(want.Name, content)
			chunked := s.putFile(url.PathEscape(want.Name), io.MultiReader(bytes.NewReader(content)), -1, "Content-Type", "application/x-ndjson; charset=gbk")
			if whole != want || chunked != want {
				t.Errorf("the responses are %+v and %+v, want %+v", whole, chunked, want)
			}
			contents = append(contents, content, content)
		}
		wantFiles(t, s, up, contents...)
	}, func(s *setup) { s.HTTP.MaxBody = 1 << 10 })
}

func TestPiecesFitIntoSmallMessagesAndSegments(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		content := fileOf(100_000)
		s.upload(strings.Repeat("n", filepiece.MaxName), content).want(t, http.StatusCreated, "")
		wantFiles(t, s, up, content)
	}, func(s *setup) { s.MaxMessage, s.Spool.MaxMessageBytes, s.Spool.SegmentBytes = 1<<10, 4<<10, 16<<10 })
}

func TestPiecesKeepTheirOrderWhateverKeyTheStreamHas(t *testing.T) {
	fixture.Slow(t)
	for name, policy := range map[string]streams.Policy{
		"default":         {},
		"property":        {OrderingKey: "device"},
		"field":           {KeyField: "device"},
		"by key":          {Order: streams.OrderKey},
		"by its property": {Order: streams.OrderKey, OrderingKey: "device"},
		"by its field":    {Order: streams.OrderKey, KeyField: "device"},
	} {
		t.Run(name, func(t *testing.T) {
			uploadTest(t, func(t *testing.T, s *instance, up *script) {
				var content []byte
				for piece := range 200 { // each piece is a JSON object
					content = fmt.Appendf(content, "%-1024s", fmt.Sprintf(`{"device":"d%d"}`, piece))
				}
				u := s.beginUpload("log", len(content), content[:150<<10])
				time.Sleep(20 * time.Second) // live data may now overtake the backlog
				up.rejudge(nil)
				time.Sleep(3 * time.Second)
				u.finish(content[150<<10:]).want(t, http.StatusCreated, "")
				wantFiles(t, s, up, content)
			}, fileStream(policy), func(s *setup) {
				up := s.Upstreams["core"]
				up.FreshShare, up.Limit.Messages = 0.3, 1
				up.Profiles = map[string]lanes.Profile{lanes.DefaultProfile: {Rate: 20 << 10}}
				s.Upstreams["core"], s.MaxMessage = up, 1<<10
			})
		})
	}
}

func TestUploadIsRejectedUnlessItsBodyIsTheFile(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		for _, c := range []struct {
			path    string
			headers []string
			status  int
			text    string
		}{
			{"", nil, 400, "lacks the file's name"},
			{strings.Repeat("n", 256), nil, 400, "1 to 255 bytes"},
			{".hidden", nil, 400, "dot"},
			{"a/b", nil, 400, "slash"},
			{"a%2Fb", nil, 400, "slash"},
			{"a%01b", nil, 400, "control"},
			{"a?sha256=", nil, 400, "64 hexadecimal"},
			{"a?sha=1", nil, 400, "known are sha256"},
			{"a?sha256=" + digestOf(nil), nil, 400, "instead of " + digestOf(nil)},
			{"a", []string{"Content-Encoding", "gzip"}, 415, "Content-Encoding"},
			{"a", []string{"Content-Type", "multipart/form-data; boundary=x"}, 415, "curl -T"},
			{"a", []string{"Content-Range", "bytes 3-6/7"}, 400, "whole file"},
		} {
			s.putFile(c.path, strings.NewReader("data"), 4, c.headers...).want(t, c.status, c.text)
		}
		status, text := s.post("/v1/topics/files/files/a", "", "data")
		if status != http.StatusMethodNotAllowed || !strings.Contains(text, "curl -T") {
			t.Errorf("POST gets %d %s", status, text)
		}
		status, text = s.do(sure(http.NewRequest(http.MethodPut, s.http+"/v1/topics/files/files", io.MultiReader(strings.NewReader("data")))))
		if status != http.StatusBadRequest || !strings.Contains(text, "lacks the file's name") {
			t.Errorf("a path without the last slash gets %d %s", status, text)
		}
		wantFiles(t, s, up)
	})
}

func TestUploadNeedsTheRightToSend(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		s.upload("a", fileOf(10)).want(t, http.StatusUnauthorized, "login")
		s.putFile("a", bytes.NewReader(fileOf(10)), 10, "Authorization", "Basic Y2FtOnNlc2FtZQ==").want(t, http.StatusCreated, "")
		s.sidecar.ingest.Apply(nil) // the metrics need no login then
		wantFiles(t, s, up, fileOf(10))
	}, func(s *setup) {
		s.Ingest = ingest.Settings{web.Name: {Users: map[string]ingest.User{"cam": {Password: "sesame"}}}}
	})
}

func TestBrokenUploadIsClosedByAnError(t *testing.T) {
	content := fileOf(uploadBatch + 100)
	for cause, breakUpload := range map[string]func(*testing.T, *instance){
		"ended early": func(_ *testing.T, s *instance) {
			u := s.beginUpload("a", -1, content)
			u.CloseWithError(errors.New("the client is gone"))
			<-u.done
		},
		"unexpected EOF": func(_ *testing.T, s *instance) {
			s.beginUpload("a", 2*len(content), fileOf(uploadBatch+8192)).finish(nil)
		},
		"SHA-256 digest": func(t *testing.T, s *instance) {
			s.putFile("a?sha256="+digestOf(nil), bytes.NewReader(content), len(content)).want(t, http.StatusBadRequest, "digest")
		},
		"no data has arrived": func(t *testing.T, s *instance) {
			(<-s.beginUpload("a", -1, content).done).want(t, http.StatusTooManyRequests, "no data")
		},
	} {
		t.Run(cause, func(t *testing.T) {
			uploadTest(t, func(t *testing.T, s *instance, up *script) {
				breakUpload(t, s)
				f := wantBroken(t, s, up, cause)
				if len(f.content) != uploadBatch || f.errorOffset != uploadBatch {
					t.Errorf("the error has the offset %d, after %d bytes", f.errorOffset, len(f.content))
				}
			})
		})
	}
}

func TestSlowUploadLastsWhileItMakesProgress(t *testing.T) {
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		up.rejudge(nil)
		u := s.beginUpload("a", -1, []byte("x"))
		for range 4 {
			time.Sleep(50 * time.Second)
			sure(u.Write([]byte("x")))
		}
		u.finish(nil).want(t, http.StatusCreated, "")
		wantFiles(t, s, up, []byte("xxxxx"))
	})
}

func TestRateLimitSlowsAnUploadAndLeavesRoomForOthers(t *testing.T) {
	const rate = 64 << 10
	uploadTest(t, func(t *testing.T, s *instance, up *script) {
		content, began, done := fileOf(10*rate), time.Now(), make(chan uploadResult)
		go func() { done <- s.upload("a", content) }()
		for range 50 {
			time.Sleep(300 * time.Millisecond)
			s.must("doors", "open")
		}
		(<-done).want(t, http.StatusCreated, "")
		took := time.Since(began)
		if took < 19*time.Second || took > 21*time.Second {
			t.Errorf("the upload took %s, want 20 s", took)
		}
		s.must("doors", strings.Repeat("x", 3*rate)) // the next upload begins over the limit
		s.upload("a", nil).want(t, http.StatusCreated, "")
		wantFiles(t, s, up, content, nil)
	}, func(s *setup) {
		s.Ingest = ingest.Settings{web.Name: {Limits: ingest.Limits{Door: ingest.Rate{Bytes: rate}}}}
	})
}
