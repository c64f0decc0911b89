package web

import (
	"fmt"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// streamsRefused is reported for two minutes after an HTTP port has refused a reader, because it has too many streams and waiting requests.
var streamsRefused = health.Kind{Code: "streams-refused", Severity: health.Degraded,
	Fix: "Close streams that this client has left open, or spread its readers over more users or hosts. Refused readers miss nothing that is still stored."}

// refusalShown is how long a refusal stays in the status. Clients try again within seconds.
const refusalShown = 2 * time.Minute

// A waitTable bounds the requests that hold a connection for long: event streams, receives, and commands that wait.
// A client may have as many as stay free, so it takes at most half of what the others leave.
type waitTable struct {
	limit int

	mu        sync.Mutex
	total     int
	byClient  map[string]int
	refusal   string // the last one
	refusedAt time.Time
}

// enterWait admits a long request of an authenticated client, which must call leave at its end.
func (d *Door) enterWait(c ingest.Client) (leave func(), err error) {
	client := fmt.Sprintf("user %.64q", c.User)
	if !d.ingest.WantsCredentials() { // nothing has checked the name
		client = "this host"
		if c.Addr.IsValid() {
			client = "host " + c.Addr.Addr().String()
		}
	}
	t := &d.waits
	t.mu.Lock()
	defer t.mu.Unlock()
	if own := t.byClient[client]; own >= t.limit-t.total {
		t.refusal = fmt.Sprintf("%s has %d event streams and waiting requests, and all clients have %d of %d", client, own, t.total, t.limit)
		t.refusedAt = time.Now()
		return nil, protocol.Busy("%s; try again later", t.refusal)
	}
	t.add(client, 1)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.add(client, -1)
	}, nil
}

// add needs t.mu.
func (t *waitTable) add(client string, n int) {
	t.total += n
	t.byClient[client] += n
	if t.byClient[client] == 0 {
		delete(t.byClient, client)
	}
}

// Problems implements health.Part. It reports that a reader was recently refused, and at a core the other limits.
func (d *Door) Problems() []health.Problem {
	var found health.List
	if d.o.Core != nil { // a sidecar's status has them with those of its other inputs
		found = d.ingest.LimitProblems()
	}
	t := &d.waits
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.refusal != "" && time.Since(t.refusedAt) < refusalShown {
		found.Addf(streamsRefused, Name, "HTTP readers are refused: %s", t.refusal)
	}
	return found
}
