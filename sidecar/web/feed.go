package web

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	maxFollowers = 256              // each holds a batch in memory
	heartbeat    = 15 * time.Second // between comments, by which both ends find that the other is gone
	maxPosition  = 32 << 10         // bytes of an event's id
)

// A feed is the server-sent events of one request. The id of an event is the position behind it.
type feed struct {
	*Door
	w            http.ResponseWriter
	conn         net.Conn
	client       ingest.Client
	topic, group string
	autoCommit   bool
	reader       Reader
	broker       string // of the message that is being delivered

	memory     membudget.Lease     // for the batch that is being delivered
	watchdog   *membudget.Watchdog // of memory
	batchBytes int                 // the part of memory that the stored form of the batch takes
}

func (d *Door) getEvents(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	f := &feed{Door: d, w: w, conn: httpguard.VisitorOf(r).Conn, client: c, topic: topic, memory: d.o.Budget.Lease(membudget.Output)}
	defer f.release()
	from, err := f.readQuery(r)
	if err != nil {
		return err
	}
	if err := d.mayConsume(c, topic, f.group); err != nil {
		return err
	}
	defer d.followers.Add(-1)
	if d.followers.Add(1) > maxFollowers {
		return protocol.Errorf(protocol.SystemBusy, "%d consumers read events already; try again later", maxFollowers)
	}
	if f.reader, err = d.topics.Open(r.Context(), c, topic, f.group, from); err != nil {
		return err
	}
	defer f.reader.Close()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Connection", "close")
	if r.Method == http.MethodHead {
		return nil
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(d.open, cancel)()
	if err := f.run(ctx); ctx.Err() == nil {
		_ = f.write("event: error", problem(protocol.AsError(err))) // if anybody still listens
	}
	return nil
}

func (d *Door) mayConsume(c ingest.Client, topic, group string) error {
	if err := d.ingest.MayRead(c, topic); err != nil || group == "" {
		return err
	}
	return d.ingest.MayJoin(c, group)
}

// readQuery returns where to start, "" when nothing is said.
func (f *feed) readQuery(r *http.Request) (from string, err error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return "", invalid("query: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if name != "from" && name != "group" && name != "commit" {
			return "", invalid("query parameter %q: known are from, group, commit", name)
		}
	}
	f.group, f.autoCommit = query.Get("group"), query.Has("commit")
	switch {
	case f.autoCommit && (query.Get("commit") != "auto" || f.group == ""):
		return "", invalid("commit: want auto, and a group")
	case f.group != "" && query.Has("from"):
		return "", invalid("from: a group goes on from its position; leave out one of the two")
	}
	return cmp.Or(r.Header.Get("Last-Event-ID"), query.Get("from")), nil
}

func (f *feed) run(ctx context.Context) error {
	// With an id from the start, who is cut off before the first message misses none.
	err := f.flush("retry: 1000\n" + f.id() + "\n\n")
	for err == nil {
		beat, cancel := context.WithTimeout(ctx, heartbeat)
		err = f.reader.Follow(beat,
			func(bytes int) error { return f.reserve(ctx, bytes) },
			func(batch []message.Message) error { return f.deliver(ctx, batch) })
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			if err = f.mayConsume(f.client, f.topic, f.group); err == nil {
				err = f.flush(":\n\n")
			}
		}
	}
	return err
}

func (f *feed) id() string { return "id: " + f.reader.Position() }

// reserve replaces the lease by one for a batch of the given bytes, and watches the consumer while it holds them.
func (f *feed) reserve(ctx context.Context, bytes int) error {
	f.batchBytes = bytes
	size := min(4*bytes, bytes+f.o.MaxMessage) // bodies may be compressed
	if f.release(); size <= membudget.Allowance {
		return nil
	}
	if err := f.memory.Acquire(ctx, size); err != nil {
		return err
	}
	f.watchdog = watchResponse(&f.memory, f.w, f.conn)
	return nil
}

// watchResponse fails the response if its client stalls while other requests wait for the lease.
func watchResponse(lease *membudget.Lease, w http.ResponseWriter, conn net.Conn) *membudget.Watchdog {
	bePatient(w)
	return lease.WatchOutput(func(error) { _ = http.NewResponseController(w).SetWriteDeadline(time.Now()) },
		func() int64 { return rawsocket.Unsent(conn) })
}

func (f *feed) release() {
	f.watchdog.Stop()
	f.memory.Release()
}

func (f *feed) deliver(ctx context.Context, batch []message.Message) error {
	defer f.release()
	if err := f.mayConsume(f.client, f.topic, f.group); err != nil { // it may have lost the right
		return err
	}
	bePatient(f.w)
	permit := f.ingest.Permit(f.client, f.group)
	for i := range batch {
		if f.broker = f.reader.Pass(&batch[i]); permit.Selective(f.topic) && permit.MayDeliver([]byte(f.topic), batch[i].Properties) != nil {
			continue
		}
		if err := f.writeMessage(ctx, &batch[i]); err != nil {
			return err
		}
	}
	if err := f.flush(""); err != nil {
		return err
	}
	for i := 0; f.o.Served != nil && i < len(batch); i++ {
		f.o.Served(f.group, f.topic, batch[i].Properties)
	}
	for i := 0; f.o.ReadWithoutGroup != nil && f.group == "" && i < len(batch); i++ {
		f.o.ReadWithoutGroup(&batch[i])
	}
	if !f.autoCommit {
		return nil
	}
	return f.reader.Commit(ctx)
}

// plainBody returns the decompressed body of m, within the lease. ok is false if it cannot be decompressed.
// The batch stays leased while plainBody waits for more memory, and the decompressed body is dropped meanwhile.
func (f *feed) plainBody(ctx context.Context, m *message.Message) (body []byte, ok bool, err error) {
	if m.SysFlag&message.Compressed == 0 {
		return m.Body, true, nil
	}
	for {
		f.inflating.Lock()
		body, err = message.Decompress(m.SysFlag, m.Body, f.o.MaxMessage)
		f.inflating.Unlock()
		if err != nil {
			return m.Body, false, nil
		}
		missing := f.batchBytes + cap(body) - f.memory.Size()
		if len(body) <= largeBody || missing <= 0 {
			return body, true, nil
		}
		f.watchdog.Stop()
		if f.memory.TryGrow(missing) {
			f.watchdog = watchResponse(&f.memory, f.w, f.conn)
			return body, true, nil
		}
		if err := f.memory.Grow(ctx, max(missing, firstLease)); err != nil {
			return nil, false, err
		}
		f.watchdog = watchResponse(&f.memory, f.w, f.conn)
	}
}

// writeMessage sends the event of a message.
func (f *feed) writeMessage(ctx context.Context, m *message.Message) error {
	body, plain, err := f.plainBody(ctx, m)
	if err != nil {
		return err
	}
	e := eventOf(m)
	e.Broker, e.Compressed = f.broker, !plain
	out := f.watchdog.Writer(f.w)
	if _, err := io.WriteString(out, f.id()+"\ndata: "); err != nil {
		return err
	}
	if err := e.encode(out, body); err != nil {
		return err
	}
	_, err = io.WriteString(out, "\n\n")
	return err
}

// write sends one small event.
func (f *feed) write(head string, data any) error {
	text, err := json.Marshal(data)
	if err != nil {
		return err
	}
	_, err = (&net.Buffers{[]byte(head + "\ndata: "), text, []byte("\n\n")}).WriteTo(f.w)
	return err
}

// flush sends what has been written, and text behind it.
func (f *feed) flush(text string) error {
	bePatient(f.w)
	if _, err := io.WriteString(f.w, text); err != nil {
		return err
	}
	return http.NewResponseController(f.w).Flush()
}

// postPosition takes the id of the last event that a group has dealt with.
func (d *Door) postPosition(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	group := r.PathValue("group")
	if err := d.mayConsume(c, topic, group); err != nil {
		return err
	}
	b := newBody(d.o.Budget)
	defer b.release()
	if err := b.receive(w, r, maxPosition, maxPosition); err != nil {
		return err
	}
	complete, err := d.topics.Commit(r.Context(), c, topic, group, string(bytes.TrimSpace(b.text)))
	switch {
	case err != nil:
	case complete:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.WriteHeader(http.StatusAccepted)
	}
	return err
}
