//go:build soak

package soak

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

const (
	maxFileSize = 80 << 10 // five pieces
	// maxStall is the longest pause within an upload, which gives faults the time to break it.
	maxStall       = 8 * time.Second
	uploadInterval = 12 * time.Second
	// maxWaitingFiles keeps a long outage from filling an edge's small store.
	maxWaitingFiles = 2
)

// limitCode is the problem of an input that has rejected something at one of its limits.
const limitCode = "input-limit-exceeded"

// uploadFiles sends one file after the other to an edge, as long as goOn returns true.
func (at *site) uploadFiles(goOn func() bool) {
	rng := at.random("files at " + at.name)
	web := at.app.HTTPClient()
	web.Timeout = maxStall + 2*requestTimeout
	web.Transport.(*http.Transport).ExpectContinueTimeout = web.Timeout
	for n := 0; goOn(); at.sleep(upTo(rng, 2*uploadInterval)) {
		if at.directory.waiting(at.name) < maxWaitingFiles {
			n++
			at.uploadOne(web, fmt.Sprintf("%d.bin", n), rng)
		}
	}
}

// uploadOne sends a new file to each host in turn, until it is acknowledged or too large. Only the first body stalls.
func (at *site) uploadOne(web *http.Client, name string, rng *rand.Rand) {
	at.sending.RLock()
	defer at.sending.RUnlock()
	content := make([]byte, maxFileSize/2+rng.IntN(maxFileSize/2))
	for i := range content {
		content[i] = byte(rng.Uint32())
	}
	f := at.directory.expect(at.name, name, sha256.Sum256(content))
	stall := upTo(rng, maxStall)
	pause := sync.OnceFunc(func() { time.Sleep(stall) })
	last := len(content) - 1

	_ = at.poll(timeout, func() (err error) { // nothing is promised for a file without an acknowledgement
		for _, h := range at.stores {
			at.directory.update(func() { f.attempted, f.excused = time.Now(), false })
			admitted := func() { at.directory.update(func() { f.admitted++ }) }
			body := io.MultiReader(hook(admitted), bytes.NewReader(content[:last]), hook(pause), bytes.NewReader(content[last:]))
			err = h.putFile(web, f, body, len(content))
			if err == nil || errors.Is(err, errTooLarge) {
				at.directory.update(func() { f.acknowledged = err == nil })
				return nil
			}
		}
		return err
	})
}

// A hook is an empty reader that calls a function.
type hook func()

func (h hook) Read([]byte) (int, error) {
	h()
	return 0, io.EOF
}

// errTooLarge is the error for a file that needs more than half of an edge's free space.
var errTooLarge = errors.New("the file does not fit")

// hasLackedSpace reports whether a fault of this run has taken the site's space.
func (at *site) hasLackedSpace() bool { return at.causes.inRun()&(fullDisk|shortOfSpace) != 0 }

// reportsTooLarge reports whether a problem is the true report of errTooLarge. That stays for 15 minutes, and cannot be dismissed.
func (at *site) reportsTooLarge(p health.Problem) bool {
	return p.Code == limitCode && strings.Contains(p.Cause, "the size of a file") && at.hasLackedSpace()
}

// putFile makes one attempt. It reads body only if the host admits the upload.
func (h *host) putFile(web *http.Client, f *file, body io.Reader, size int) error {
	target := fmt.Sprintf("http://%s/v1/topics/%s/files/%s?sha256=%x", h.Addr(httpPort), files, f.name, f.digest)
	request, err := http.NewRequestWithContext(h.ctx, http.MethodPut, target, body)
	h.must(err)
	request.ContentLength = int64(size)
	request.Header.Set("Expect", "100-continue")
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	err = fmt.Errorf("%s rejects %s with %s: %s", h.name, f.path(), response.Status, text)
	switch response.StatusCode {
	case http.StatusCreated, http.StatusOK:
		return nil
	case http.StatusRequestEntityTooLarge:
		if !h.site.hasLackedSpace() {
			h.must(err)
		}
		h.logf("%v", err)
		return errTooLarge
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
	default:
		h.must(err) // a producer would not retry
	}
	return err
}
