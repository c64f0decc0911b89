package mqtt

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A will is published for a client whose connection ends without a DISCONNECT that withdraws it.
type will struct {
	publication
	delay    time.Duration
	client   ingest.Client
	restored bool // so client has no password
}

// newWill returns the will of a CONNECT, or why it could not be published.
func (d *Door) newWill(r *connectRequest, client ingest.Client) (*will, error) {
	w := &will{delay: time.Duration(valueOf(r.WillProperties.WillDelayInterval)) * time.Second, client: client}
	w.publication = publication{Name: r.WillTopic, Payload: r.WillMessage, QoS: r.WillQOS, retain: r.WillRetain, will: true}
	err := w.describe(r.WillProperties)
	if err == nil {
		err = d.route(&w.publication, r.ClientID)
	}
	if err == nil {
		_, err = d.authorizeWill(w)
	}
	return w, err
}

// authorizeWill checks the present rights of a will's owner, and returns the client to store it as.
func (d *Door) authorizeWill(w *will) (ingest.Client, error) {
	client := w.client
	switch {
	case !validName(w.Name): // an older release has saved it
		return client, errBadTopicName
	case w.Topic == "":
		return client, nil
	case w.restored && d.o.Absent != nil:
		client.Trusted = true
		return client, d.o.Absent.MaySendAbsent(w.client, w.Topic)
	}
	return client, d.o.Ingest.MaySend(client, w.Topic)
}

// publishWill publishes the will of a held session. It delays a stop, or the client's return, only
// for the drain period. A crash before the session store's next flush publishes the will again.
// Subscribers get the will even if the spool refuses it, because nobody can send it again.
func (d *Door) publishWill(s *session) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	d.sessions.setInterrupt(s, func() { time.AfterFunc(drainPeriod, cancel) })
	w := &dueWill{will: s.will, owner: s.sessionKey, saved: s.saved}
	s.will = nil
	d.storers.run(func() {
		d.announceWill(w)
		d.storeWill(ctx, w)
	})
	if !w.retryable() || !d.unstoredWills.start(s.sessionKey, d.o.MaxConnections, func(waiting context.Context) { d.retryWill(waiting, w) }) {
		d.endWill(w)
	}
}

// A dueWill is a will that is being published.
type dueWill struct {
	*will
	owner   sessionKey
	saved   *mqttstate.Session // has the will until it is stored; may be nil
	outcome [1]arrival         // of the last attempt to store it
}

func (w *dueWill) retryable() bool {
	err := w.outcome[0].err
	return temporary(err) || ingest.IsUnavailable(err)
}

// announceWill retains a will and gives it to subscribers, if its owner may still publish it.
func (d *Door) announceWill(w *dueWill) {
	if _, err := d.authorizeWill(w.will); err != nil {
		return
	}
	if w.retain {
		d.retainIfRoom(&w.publication, w.owner.id)
		defer d.saveRetained()
	}
	d.fanOut(&w.publication, w.owner)
}

func (d *Door) storeWill(ctx context.Context, w *dueWill) {
	client, err := d.authorizeWill(w.will)
	w.outcome[0] = arrival{publication: w.publication, unrouted: w.Topic == "", err: err}
	(&publisher{door: d, id: w.owner.id, client: client}).store(ctx, w.outcome[:])
}

// retryWill tries to store a refused will until waiting ends, and then once more. After a stop, the next
// start continues if the will is in a persistent session.
func (d *Door) retryWill(waiting context.Context, w *dueWill) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(waiting, func() { time.AfterFunc(drainPeriod, cancel) })()
	for again := true; again && w.retryable(); {
		again = wake.Sleep(waiting, maxRetryPause)
		d.storers.run(func() { d.storeWill(ctx, w) })
	}
	if !w.retryable() || !errors.Is(context.Cause(waiting), errShuttingDown) || !w.saved.Exists() {
		d.endWill(w)
	}
}

// endWill counts a will that was not stored, and removes it from its session.
func (d *Door) endWill(w *dueWill) {
	(&publisher{door: d, id: w.owner.id}).account(w.outcome[:])
	w.saved.SetWill(nil)
}

// willRetries are the goroutines that store refused wills, at most one for each client id.
type willRetries struct {
	mu       sync.Mutex
	byClient map[sessionKey]*willRetry
}

type willRetry struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// start calls retry on a new goroutine. It returns false if the client id has one, or limit are running.
func (t *willRetries) start(id sessionKey, limit int, retry func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byClient) >= limit || t.byClient[id] != nil {
		return false
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	r := &willRetry{cancel, make(chan struct{})}
	t.byClient[id] = r
	go func() {
		defer close(r.done)
		defer cancel(nil)
		retry(ctx)
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.byClient, id)
	}()
	return true
}

// end ends the retries for a client that has returned, so that its will cannot follow its new messages.
func (t *willRetries) end(id sessionKey) {
	t.mu.Lock()
	r := t.byClient[id]
	t.mu.Unlock()
	if r != nil {
		r.cancel(nil)
		<-r.done
	}
}

// stop ends all retries. None may be started afterwards.
func (t *willRetries) stop() {
	t.mu.Lock()
	all := slices.Collect(maps.Values(t.byClient))
	t.mu.Unlock()
	for _, r := range all {
		r.cancel(errShuttingDown)
	}
	for _, r := range all {
		<-r.done
	}
}
