//go:build soak

package soak

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

const (
	workerGroup       = "workers" // also the name of their user
	workerPassword    = "password-of-the-workers"
	workerDeadLetters = message.DeadLetterPrefix + workerGroup
	invisibleTime     = 3 * time.Second
	avoidHostFor      = 30 * time.Second
)

// isPoison reports whether the workers fail at each delivery of a reading.
func isPoison(id ledger.ID) bool { return id%100 == 0 }

// A worker takes readings from the core's work queue. It sends each request to a random host, and repeats none.
// Like a load balancer, it avoids a host that has not responded, or its timeouts would leave it too slow for the readings.
type worker struct {
	site   *site
	web    *http.Client
	rng    *rand.Rand
	failed map[*host]time.Time
}

func (s *soak) startWorkers() {
	password, credentials := s.path("workers.secret"), s.path("workers.creds")
	s.must(os.WriteFile(password, []byte(workerPassword), 0o600))
	s.await("the workers' user", func() error {
		return s.core.hosts[0].command("user", "create", workerGroup, "--consume", readings, "--password-file", password, "--out", credentials)
	})
	authority, err := os.ReadFile(credentials)
	s.must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	for i := range 3 {
		w := worker{site: s.core, web: s.core.app.HTTPClient(), rng: s.random(fmt.Sprint("worker ", i)), failed: map[*host]time.Time{}}
		w.web.Timeout = requestTimeout
		w.web.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots}
		s.background.Go(w.run)
	}
}

func (w worker) run() {
	for {
		var received struct{ Messages []delivery }
		if text, ok := w.post(fmt.Sprint("/receive?max=8&wait=2s&invisible=", invisibleTime)); ok {
			w.site.must(json.Unmarshal(text, &received))
		}
		for _, d := range received.Messages {
			w.handle(d)
		}
		w.site.sleep(pollInterval / 8)
	}
}

type delivery struct {
	Handle, Body string
	Attempt      int
}

// handle acknowledges a reading, or returns it if it is poison. It abandons some of the first attempts, as a killed worker does.
func (w worker) handle(d delivery) {
	id := w.site.identify([]byte(d.Body), "a delivery to a worker")
	switch {
	case d.Attempt <= 2 && w.rng.IntN(20) == 0:
	case isPoison(id):
		w.post("/return/" + d.Handle + "?delay=100ms")
	default:
		w.site.must(w.site.ledger.Finish(id))
		w.post("/ack/" + d.Handle)
	}
}

// post returns the body of a response with status 200. It fails the run at a status that no fault explains.
func (w worker) post(path string) (text []byte, ok bool) {
	hosts := slices.DeleteFunc(slices.Clone(w.site.hosts), func(h *host) bool { return time.Since(w.failed[h]) < avoidHostFor })
	if len(hosts) == 0 {
		hosts = w.site.hosts
		clear(w.failed)
	}
	h := pick(w.rng, hosts)
	target := "https://" + h.Addr(coreHTTPPort) + "/v1/topics/" + readings + "/groups/" + workerGroup + path
	request, err := http.NewRequestWithContext(w.site.ctx, http.MethodPost, target, nil)
	w.site.must(err)
	request.SetBasicAuth(workerGroup, workerPassword)
	response, err := w.web.Do(request)
	if err != nil {
		w.failed[h] = time.Now()
		return nil, false
	}
	defer func() { _ = response.Body.Close() }()
	text, err = io.ReadAll(response.Body)
	switch response.StatusCode {
	case http.StatusOK, http.StatusNoContent, http.StatusConflict, http.StatusTooManyRequests, http.StatusServiceUnavailable:
	default:
		w.site.fatalf("%s rejects a worker's %s with %s: %s", h.name, path, response.Status, text)
	}
	return text, err == nil && response.StatusCode == http.StatusOK
}

// workedOff checks the core's readings that were due before a time. A worker finishes a reading by handling it, and the
// core's consumer finishes a poison one by reading its dead letter.
func (s *soak) workedOff(before time.Time) error {
	return s.ledger.Unfinished(s.core.name, readings, before)
}
