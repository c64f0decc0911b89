package sdk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// callTimeout is long enough that no call to a busy server times out and is repeated.
const callTimeout = time.Minute

// env is the state of one running scenario. Its methods fail the test on unexpected errors.
type env struct {
	*testing.T
	ctx    context.Context // ends after hangTimeout
	target Target
	topic  string
	group  string
	admin  *client.Client // has no namespace, producers or consumers
	log    fixture.Log
}

func (e *env) check(err error) {
	e.Helper()
	if err != nil {
		e.Fatal(err)
	}
}

func (e *env) wantError(what string, err, want error) {
	e.Helper()
	if !errors.Is(err, want) {
		e.Errorf("%s: got error %v, want %v", what, err, want)
	}
}

// eventually polls until condition returns nil. It is for state that no event announces.
func (e *env) eventually(condition func() error) {
	e.Helper()
	for err := condition(); err != nil; err = condition() {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-e.ctx.Done():
			e.Fatalf("timed out: %v", err)
		}
	}
}

// receive returns the next value of a channel.
func receive[T any](e *env, what string, from <-chan T) (v T) {
	e.Helper()
	select {
	case v = <-from:
	case <-e.ctx.Done():
		e.Fatalf("timed out waiting for %s", what)
	}
	return v
}

// options returns the options of a client that signs as User, changed by edits.
func (e *env) options(edits ...func(*client.Options)) client.Options {
	o := e.target.Options
	o.AccessKey, o.SecretKey = User, Password
	o.CallTimeout, o.StopTimeout = callTimeout, callTimeout
	o.Logger = slog.New(slog.NewTextHandler(&e.log, nil))
	for _, edit := range edits {
		edit(&o)
	}
	return o
}

// connect returns a new client, which is closed at the end of the test.
func (e *env) connect(edits ...func(*client.Options)) *client.Client {
	e.Helper()
	c, err := client.Connect(e.ctx, e.options(edits...))
	e.check(err)
	e.Cleanup(func() {
		if err := c.Close(); err != nil {
			e.Errorf("close the client: %v", err)
		}
	})
	return c
}

func (e *env) producerOn(c *client.Client, o client.ProducerOptions) *client.Producer {
	e.Helper()
	o.Group, o.Timeout = e.topic+"-producers", callTimeout
	p, err := client.NewProducer(c, o)
	e.check(err)
	return p
}

// producer returns a default producer on a new client.
func (e *env) producer() *client.Producer {
	e.Helper()
	return e.producerOn(e.connect(), client.ProducerOptions{})
}

// broker returns the address of the target's only broker.
func (e *env) broker() string {
	e.Helper()
	masters, err := admin.Masters(e.ctx, e.admin, "")
	e.check(err)
	if len(masters) != 1 {
		e.Fatalf("got the brokers %v, want one", masters)
	}
	return masters[0]
}

// createTopic creates the scenario's topic and returns its queues.
func (e *env) createTopic(queues int32) []client.Queue {
	e.Helper()
	return e.createNamedTopic(e.topic, queues)
}

func (e *env) createNamedTopic(name string, queues int32) []client.Queue {
	e.Helper()
	e.check(admin.CreateTopic(e.ctx, e.admin, e.broker(), protocol.TopicConfig{
		TopicName: name, ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: "SINGLE_TAG",
	}))
	return e.awaitTopic(name)
}

// awaitTopic returns the queues of a topic once the name server knows it.
func (e *env) awaitTopic(name string) (queues []client.Queue) {
	e.Helper()
	e.eventually(func() (err error) {
		queues, err = e.admin.Queues(e.ctx, name)
		return err
	})
	return queues
}

func (e *env) message(body string, opts ...client.MessageOption) *client.Message {
	return client.NewMessage(e.topic, []byte(body), opts...)
}

func (e *env) send(p *client.Producer, body string, opts ...client.MessageOption) client.SendResult {
	e.Helper()
	result, err := p.Send(e.ctx, e.message(body, opts...))
	e.check(err)
	return result
}

// fill stores messages in a queue and returns when they are readable.
func (e *env) fill(p *client.Producer, q client.Queue, bodies ...string) {
	e.Helper()
	var last client.SendResult
	for _, body := range bodies {
		var err error
		last, err = p.SendTo(e.ctx, q, *e.message(body))
		e.check(err)
	}
	e.eventually(func() error {
		end, err := e.admin.MaxOffset(e.ctx, q)
		if err == nil && end <= last.QueueOffset {
			err = fmt.Errorf("%v ends at offset %d, want more than %d", q, end, last.QueueOffset)
		}
		return err
	})
}

// awaitCommitted returns when the broker has that offset for the scenario's group.
func (e *env) awaitCommitted(q client.Queue, want int64) {
	e.Helper()
	e.eventually(func() error {
		got, _, err := e.admin.CommittedOffset(e.ctx, e.group, q)
		if err == nil && got != want {
			err = fmt.Errorf("the committed offset of %v is %d, want %d", q, got, want)
		}
		return err
	})
}

// subscription returns options for the scenario's group and topic, from the first offset.
func (e *env) subscription() client.ConsumerOptions {
	return client.ConsumerOptions{Group: e.group, Subscriptions: []client.Subscription{{Topic: e.topic}}, FromWhere: client.FromFirst}
}

// numbered returns the bodies "prefix0" to "prefix<n-1>".
func numbered(prefix string, n int) []string {
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprint(prefix, i)
	}
	return bodies
}
