package web

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/apps/workqueue"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// This file has the routes of package workqueue.

const (
	defaultWait, maxWait           = 20 * time.Second, 50 * time.Second // proxies commonly give up after a minute
	defaultInvisible, minInvisible = 30 * time.Second, time.Second
)

func (d *Door) mountWorkQueue() {
	const group = "POST /v1/topics/{topic}/groups/{group}"
	d.handle(group+"/receive", d.aboutQueue(d.receive))
	d.handle(group+"/ack", d.aboutQueue(d.acknowledgeAll))
	d.handle(group+"/ack/{handle}", d.aboutDelivery(acknowledgeDelivery))
	d.handle(group+"/extend/{handle}", d.aboutDelivery(extendDelivery))
	d.handle(group+"/return/{handle}", d.aboutDelivery(returnDelivery))
}

// aboutQueue checks that a client may receive for the group in the path.
func (d *Door) aboutQueue(f func(http.ResponseWriter, *http.Request, ingest.Client, *workqueue.Queue) error) http.HandlerFunc {
	return d.aboutTopic(func(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
		group := r.PathValue("group")
		if err := d.mayConsume(c, topic, group); err != nil {
			return err
		}
		if err := workqueue.CheckGroup(group); err != nil {
			return err
		}
		s, leave := d.o.Sessions.Join(c, session.Member{Topic: topic, Group: group})
		defer leave()
		return f(w, r, c, &workqueue.Queue{Session: s, Slots: &d.popSlots, Topic: topic, Group: group})
	})
}

// aboutDelivery responds with 204 once f has changed the delivery in the path.
func (d *Door) aboutDelivery(f func(*http.Request, *workqueue.Queue, workqueue.Delivery) error) http.HandlerFunc {
	return d.aboutQueue(func(w http.ResponseWriter, r *http.Request, _ ingest.Client, queue *workqueue.Queue) error {
		delivery, err := queue.ParseHandle(r.PathValue("handle"))
		if err != nil {
			return err
		}
		if err := f(detach(r), queue, delivery); err != nil {
			return err
		}
		bePatient(w)
		w.WriteHeader(http.StatusNoContent)
		return nil
	})
}

func acknowledgeDelivery(r *http.Request, queue *workqueue.Queue, delivery workqueue.Delivery) error {
	if q := queryOf(r); q.err != nil {
		return q.err
	}
	return queue.Acknowledge(r.Context(), delivery)
}

func extendDelivery(r *http.Request, queue *workqueue.Queue, delivery workqueue.Delivery) error {
	q := queryOf(r, "invisible")
	invisible := q.duration("invisible", defaultInvisible, minInvisible, popclient.MaxInvisible)
	if q.err != nil {
		return q.err
	}
	return queue.Hide(r.Context(), delivery, invisible)
}

func returnDelivery(r *http.Request, queue *workqueue.Queue, delivery workqueue.Delivery) error {
	q := queryOf(r, "delay")
	delay, err := q.duration("delay", 0, 0, popclient.MaxInvisible), q.err
	if err == nil && !q.Has("delay") {
		delay, err = queue.RetryPause(r.Context(), delivery)
	}
	if err != nil {
		return err
	}
	return queue.Hide(r.Context(), delivery, delay)
}

func (d *Door) receive(w http.ResponseWriter, r *http.Request, c ingest.Client, queue *workqueue.Queue) error {
	out := d.newOutput(w, r)
	defer out.release()
	q := queryOf(r, "max", "wait", "invisible")
	request := workqueue.Request{
		Max: q.count("max", 1, popclient.MaxBatch), Wait: q.duration("wait", defaultWait, 0, maxWait),
		Invisible: q.duration("invisible", defaultInvisible, minInvisible, popclient.MaxInvisible),
		Reserve:   func(bytes, largest int) { _ = out.reserveFor(r.Context(), bytes, largest) }, // it fails if the client has gone, which writeReceived notices
	}
	if q.err != nil {
		return q.err
	}
	if err := expectNoBody(w, r); err != nil {
		return err
	}
	leave, err := d.enterWait(c)
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := d.untilStop(r)
	defer cancel()
	result, err := queue.Receive(ctx, request)
	if err != nil {
		return err
	}
	defer result.Recycle()
	d.partAtStop(w)
	if out.writeReceived(r.Context(), queue, result) != nil {
		out.release()
		queue.Release(ctx, result.Messages)
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
	return nil
}

// expectNoBody reads the body of a request that has its parameters in the query. The server notices that a client has
// left only after that. An empty JSON object passes, because some clients send one with every POST.
func expectNoBody(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, int64(len("{}\r\n"))))
	if text := strings.TrimSpace(string(body)); err != nil || text != "" && text != "{}" {
		return invalid("the request has a body; give its parameters in the query")
	}
	return nil
}

// writeReceived sends the response to a receive.
func (o *output) writeReceived(ctx context.Context, queue *workqueue.Queue, result workqueue.Result) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	beginJSON(o.w, http.StatusOK)
	if result.Incomplete != nil {
		return writeJSON(o, struct {
			Messages [0]Event `json:"messages"`
			Warning  string   `json:"warning"`
		}{Warning: protocol.AsError(result.Incomplete).Remark})
	}
	_, err := io.WriteString(o, `{"messages":[`)
	for i := 0; err == nil && i < len(result.Messages); i++ {
		if i > 0 {
			_, _ = io.WriteString(o, ",") // the next write fails too
		}
		m := &result.Messages[i]
		e := eventOf(&m.Message)
		e.Handle, e.Attempt = queue.Handle(m), workqueue.Attempt(m)
		delete(e.Properties, "ORIGIN_GROUP") // brokers add it to a retry
		if o.o.Core != nil {
			e.Broker = m.Broker()
		}
		err = o.writeEvent(ctx, e, &m.Message)
	}
	if err != nil {
		return err
	}
	_, _ = io.WriteString(o, "]}\n") // the flush fails too
	return http.NewResponseController(o.w).Flush()
}
