//go:build interop

package destinations

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/upstream/forward"
)

// daysAgo is the time of the oldest readings, as if the outage had begun then.
var daysAgo = time.Now().Add(-72 * time.Hour)

// An edge is a sidecar that runs a file of the guide.
type edge struct {
	*server
	url, data string
}

func (r *recipe) startEdge(file string, flags ...string) *edge {
	r.t.Helper()
	return r.startEdgeIn(r.t.TempDir(), file, flags...)
}

func (r *recipe) startEdgeIn(data, file string, flags ...string) *edge {
	r.t.Helper()
	e := &edge{url: "http://" + r.input, data: data}
	command := []string{
		harness.Binary(), "run", "-c", r.write(file, r.block(file)), "--set", "data=" + e.data,
		"--set", "sidecar.inputs.http.listen=" + r.input, "--set", "sidecar.inputs.rocketmq.listen=" + harness.FreeAddr(r.t),
	}
	e.server = startServer(r.t, responds(e.url+"/readyz"), append(command, flags...)...)
	return e
}

// post sends each line as a message.
func (e *edge) post(topic string, lines ...string) {
	e.t.Helper()
	_, err := readResponse(web.Post(e.url+"/v1/topics/"+topic+"/messages?split=lines", "text/plain", strings.NewReader(strings.Join(lines, "\n"))))
	fixture.Must(e.t, err)
}

// producer returns a function that sends a range of readings as messages.
func (e *edge) producer(topic string, format func(n int) string) func(from, to int) {
	return func(from, to int) {
		var lines []string
		for n := from; n < to; n++ {
			lines = append(lines, format(n))
		}
		e.post(topic, lines...)
	}
}

// A status has the parts of the sidecar's report that the tests check.
type status struct {
	Status            string
	Health            []problem
	Backlog, Unsorted int
	Refused           int
	Downlinks         []struct{ Stored int }
	Gaps              struct{ Records int }
	DeadLetters       struct{ Messages int } `json:"dead_letters"`
	Upstreams         []struct {
		Forwarded int
		Sender    struct{ Ranges []forward.Range }
	}
}

type problem struct{ Code, Cause string }

func (s status) degradedOnlyBy(code string) bool {
	return s.Status == "degraded" && len(s.Health) == 1 && s.Health[0].Code == code
}

func (s status) drained() bool { return s.Backlog+s.Unsorted == 0 }

// offline also allows a downlink of the same upstream to be offline.
func (s status) offline() bool {
	s.Health = slices.DeleteFunc(slices.Clone(s.Health), func(p problem) bool { return p.Code == "downlink-offline" })
	return s.degradedOnlyBy("upstream-offline") && s.Backlog > 0
}

func (s status) oneDeadLetter() bool {
	return s.degradedOnlyBy("dead-letters") && s.drained() && s.DeadLetters.Messages == 1
}

func (s status) delivered() bool {
	return s.Status == "ok" && len(s.Health) == 0 && s.drained() && s.Refused+s.Gaps.Records+s.DeadLetters.Messages == 0
}

func (e *edge) awaitStatus(want func(status) bool) (s status) {
	e.t.Helper()
	await(e.t, func() error {
		s = status{}
		fixture.Must(e.t, json.Unmarshal(get(e.t, e.url+"/v1/status"), &s))
		if !want(s) {
			return fmt.Errorf("unexpected status %+v", s)
		}
		return nil
	})
	return s
}

// drain ends the pause between two attempts, and waits until everything is delivered.
func (e *edge) drain() {
	e.t.Helper()
	run(e.t, harness.Binary(), "upstream", "drain", "central", "--timeout", "2m", "--data", e.data)
	e.awaitStatus(status.delivered)
}

type destination interface {
	Start()
	Stop()
}

// outage sends batches of numbered readings before, during and after an outage, and returns the number of readings.
// send must return only when the sidecar has them. No reading is in flight at any stop, so none may arrive twice.
func (e *edge) outage(d destination, batch int, send func(from, to int)) int {
	send(0, batch)
	e.drain()

	d.Stop()
	send(batch, 2*batch)
	e.awaitStatus(status.offline)
	e.Stop()
	e.Start()
	send(2*batch, 3*batch)
	e.Kill()
	e.Start()
	e.awaitStatus(status.offline)

	d.Start()
	send(3*batch, 4*batch)
	e.drain()
	return 4 * batch
}

// awaitReadings waits until stored returns each number below count once, and nothing else.
func awaitReadings(t *testing.T, count int, stored func() []string) {
	t.Helper()
	await(t, func() error {
		readings, copies := stored(), map[string]int{}
		for _, reading := range readings {
			copies[reading]++
		}
		for n := range count {
			if got := copies[strconv.Itoa(n)]; got != 1 {
				return fmt.Errorf("reading %d is stored %d times, among %d readings of %d", n, got, len(readings), count)
			}
		}
		if len(readings) != count {
			return fmt.Errorf("%d readings are stored, want %d", len(readings), count)
		}
		return nil
	})
}
