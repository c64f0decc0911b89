package web

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	heartbeat   = 15 * time.Second // between comments, by which both ends find that the other is gone
	maxPosition = 32 << 10         // bytes of an event's id
)

// errAlarm interrupts a Reader, so that its feed can do its periodic work.
var errAlarm = errors.New("the feed's alarm has rung")

// A feed is the server-sent events of one request. The id of an event is the position behind it.
type feed struct {
	output
	client       ingest.Client
	topic, group string
	reader       Reader

	alarm    *time.Timer
	nextBeat time.Time

	autoCommit     bool
	unacknowledged []sentBatch
}

func (d *Door) getEvents(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	f := &feed{output: d.newOutput(w, r), client: c, topic: topic}
	defer f.release()
	from, err := f.readQuery(r)
	if err != nil {
		return err
	}
	if err := d.mayConsume(c, topic, f.group); err != nil {
		return err
	}
	leave, err := d.enterWait(c)
	if err != nil {
		return err
	}
	defer leave()
	if f.reader, err = d.topics.Open(r.Context(), c, topic, f.group, from); err != nil {
		return err
	}
	defer f.reader.Close()
	w.Header().Set("Content-Type", "text/event-stream; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store, no-transform") // a proxy that compresses would hold events back
	w.Header().Set("X-Accel-Buffering", "no")                 // so would nginx
	w.Header().Set("Connection", "close")
	if r.Method == http.MethodHead {
		return nil
	}
	if f.group != "" && d.o.Sessions != nil {
		_, leaveGroup := d.o.Sessions.Join(c, session.Member{Topic: topic, Group: f.group, Streams: true})
		defer leaveGroup()
	}
	ctx, cancel := d.untilStop(r)
	defer cancel()
	if err := f.run(ctx); ctx.Err() == nil {
		f.writeError(err)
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
	q := queryOf(r, "from", "group", "commit")
	f.group, f.autoCommit = q.Get("group"), q.Has("commit")
	switch {
	case f.autoCommit && (q.Get("commit") != "auto" || f.group == ""):
		q.fail("commit: want auto, and a group")
	case f.group != "" && q.Has("from"):
		q.fail("from: a group goes on from its position; leave out one of the two")
	}
	return cmp.Or(r.Header.Get("Last-Event-ID"), q.Get("from")), q.err
}

// run sends events until something fails. A slow reader is not cut off: it may not know to connect again.
func (f *feed) run(ctx context.Context) error {
	f.unhurried, f.nextBeat = true, time.Now().Add(heartbeat)
	if f.autoCommit {
		f.limitSendBuffer()
		defer func() { _ = f.commitAcknowledged(context.WithoutCancel(ctx)) }() // the stream has ended anyway
	}
	// With an id from the start, who is cut off before the first message misses none.
	err := f.flush("retry: 1000\n" + f.id() + "\n\n")
	for err == nil {
		err = f.follow(ctx)
		if errors.Is(err, errAlarm) {
			err = cmp.Or(f.beat(), f.commitAcknowledged(ctx))
		}
	}
	return err
}

// follow delivers messages until the alarm rings.
func (f *feed) follow(ctx context.Context) error {
	pause := time.Until(f.nextBeat)
	if len(f.unacknowledged) > 0 {
		pause = commitPause
	}
	round, ring := context.WithCancelCause(ctx)
	defer ring(nil)
	f.alarm = time.AfterFunc(pause, func() { ring(errAlarm) })
	defer f.alarm.Stop()
	return f.reader.Follow(round,
		func(bytes int) error { return f.reserve(ctx, bytes) },
		func(batch []message.Message) error { return f.deliver(ctx, batch) })
}

// beat checks the client's rights and sends a comment, if that is due.
func (f *feed) beat() error {
	if time.Now().Before(f.nextBeat) {
		return nil
	}
	f.nextBeat = time.Now().Add(heartbeat)
	if err := f.mayConsume(f.client, f.topic, f.group); err != nil {
		return err
	}
	return f.flush(":\n\n")
}

func (f *feed) id() string { return "id: " + f.reader.Position() }

func (f *feed) deliver(ctx context.Context, batch []message.Message) error {
	defer f.release()
	if err := f.mayConsume(f.client, f.topic, f.group); err != nil { // it may have lost the right
		return err
	}
	f.renewDeadline()
	permit := f.ingest.Permit(f.client, f.group)
	for i := range batch {
		broker := f.reader.Pass(&batch[i])
		if permit.Selective(f.topic) && permit.MayDeliver([]byte(f.topic), batch[i].Properties) != nil {
			continue
		}
		if err := f.writeMessage(ctx, broker, &batch[i]); err != nil {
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
	return f.commitBatch(ctx)
}

// writeMessage sends the event of a message.
func (f *feed) writeMessage(ctx context.Context, broker string, m *message.Message) error {
	e := eventOf(m)
	e.Broker = broker
	e.Jumps = f.reader.TakeJumps()
	if _, err := io.WriteString(f, f.id()+"\ndata: "); err != nil {
		return err
	}
	if err := f.writeEvent(ctx, e, m); err != nil {
		return err
	}
	_, err := io.WriteString(f, "\n\n")
	return err
}

// writeError sends the last event, if anybody still listens.
func (f *feed) writeError(err error) {
	bePatient(f.w)
	_, _ = io.WriteString(f, "event: error\ndata: ")
	_ = writeJSON(f, problem(protocol.AsError(err)))
	_, _ = io.WriteString(f, "\n\n")
}

// flush sends what has been written, and text behind it.
func (f *feed) flush(text string) error {
	f.renewDeadline()
	if _, err := io.WriteString(f, text); err != nil {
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
	complete, err := d.topics.Commit(detach(r).Context(), c, topic, group, string(bytes.TrimSpace(b.text)))
	switch {
	case err != nil:
	case complete:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.WriteHeader(http.StatusAccepted)
	}
	return err
}
