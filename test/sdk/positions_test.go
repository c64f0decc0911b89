package sdk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// A restorableEnv has a broker whose store a test can replace.
type restorableEnv struct {
	*env
	network *memnet.Network
	dir     string
	node    *nodetest.Node
	queue   client.Queue
}

func withRestorableBroker(t *testing.T, test func(*restorableEnv)) {
	fixture.Bubble(t, func(t *testing.T) {
		e := &restorableEnv{network: memnet.New(), dir: t.TempDir()}
		nodetest.Start(t, e.network, t.TempDir(), "roles=[namesrv]", "namesrv.listen="+nameServerAddr)
		t.Cleanup(func() { e.node.Stop() }) // after the clients have closed
		e.env = newEnv(t, "orders", Target{Options: client.Options{NameServers: []string{nameServerAddr}, Network: e.network}})
		e.startOn(e.dir)
		e.queue = e.createTopic(1)[0]
		test(e)
	})
}

// withoutCleanup leaves stopping a node to the caller.
type withoutCleanup struct{ testing.TB }

func (withoutCleanup) Cleanup(func()) {}

// startOn stops the broker if it runs, and starts it on a data directory.
func (e *restorableEnv) startOn(dir string) {
	if e.node != nil {
		e.node.Stop()
	}
	time.Sleep(10 * time.Millisecond) // store times differ from the earlier ones
	e.dir = dir
	e.node = nodetest.Start(withoutCleanup{e.T}, e.network, dir, "roles=[broker]", "broker.listen=127.0.0.1:10911",
		"broker.namesrv=["+nameServerAddr+"]", "broker.delay_levels="+DelayLevels)
	synctest.Wait()
}

func (e *restorableEnv) backup() string {
	e.node.Stop()
	dir := filepath.Join(filepath.Dir(e.dir), "backup")
	e.check(os.CopyFS(dir, os.DirFS(e.dir)))
	e.startOn(e.dir)
	return dir
}

func (e *restorableEnv) wipe() {
	e.startOn(filepath.Join(filepath.Dir(e.dir), "empty"))
	e.createTopic(1)
}

func (e *restorableEnv) add(bodies ...string) { e.fill(e.producer(), e.queue, bodies...) }

func (e *restorableEnv) wantLog(text string, want bool) {
	e.Helper()
	if strings.Contains(e.log.String(), text) != want {
		e.Errorf("the log has %q: %v, want %v", text, !want, want)
	}
}

// consumerKinds start a consumer that records its deliveries, and return the function that closes it.
var consumerKinds = map[string]func(*restorableEnv, *inbox) func() error{
	"concurrent": func(e *restorableEnv, box *inbox) func() error { return e.handle(e.subscription(), box) },
	"orderly": func(e *restorableEnv, box *inbox) func() error {
		o := e.subscription()
		o.Orderly = true
		return e.handle(o, box)
	},
	"broadcast": func(e *restorableEnv, box *inbox) func() error {
		o := e.subscription()
		o.Broadcast, o.OffsetFile = true, filepath.Join(filepath.Dir(e.dir), "offsets")
		return e.handle(o, box)
	},
	"pull": func(e *restorableEnv, box *inbox) func() error {
		p, err := e.connect().NewPullConsumer(e.ctx, e.subscription())
		e.check(err)
		go func() {
			for r, err := range p.Records(e.ctx) {
				if err == nil {
					box.add(r.Message)
				}
			}
		}()
		return p.Close
	},
}

func (e *restorableEnv) handle(o client.ConsumerOptions, box *inbox) func() error {
	c, err := e.connect().Consume(e.ctx, o, func(_ context.Context, m *client.Message) error { box.add(m); return nil })
	e.check(err)
	return c.Close
}

func TestConsumersContinueWhereHistoriesDiverge(t *testing.T) {
	fixture.Slow(t)
	events := map[string]func(e *restorableEnv, backup string){
		"restart": func(e *restorableEnv, _ string) { e.startOn(e.dir) },
		"restore": (*restorableEnv).startOn,
		"wipe":    func(e *restorableEnv, _ string) { e.wipe() },
		"recreate": func(e *restorableEnv, _ string) {
			e.check(admin.DeleteTopic(e.ctx, e.admin, e.broker(), e.topic))
			e.createTopic(1)
		},
	}
	for kind, start := range consumerKinds {
		for name, event := range events {
			t.Run(kind+"/"+name, func(t *testing.T) {
				withRestorableBroker(t, func(e *restorableEnv) {
					old, added, box := numbered("old", 6), numbered("new", 9), e.newInbox()
					e.add(old[:3]...)
					backup := e.backup()
					e.add(old[3:]...)
					closeConsumer := start(e, box)
					box.await(old...)
					time.Sleep(time.Second)
					e.check(closeConsumer())
					if kind != "broadcast" { // this run has pulled no message; the offset file needs no running consumer
						closeConsumer = start(e, box)
						time.Sleep(time.Second)
					}
					event(e, backup)
					e.add(added...)
					if kind == "broadcast" {
						closeConsumer = start(e, box)
					}
					box.await(added...)
					time.Sleep(10 * time.Second)
					e.check(closeConsumer())
					if extra := subtract(box.all().bodies(), slices.Concat(old, added)); len(extra) > 0 {
						t.Errorf("repeated %q", extra)
					}
					e.wantLog("histories diverge", name != "restart")
				})
			})
		}
	}
}

func TestFailedMessageReturnsAfterAWipe(t *testing.T) {
	fixture.Slow(t)
	withRestorableBroker(t, func(e *restorableEnv) {
		e.add("failed")
		wiped := make(chan struct{})
		m := e.consume(e.subscription(), func(_ context.Context, m *client.Message) error {
			if <-wiped; string(m.Body) == "failed" && m.ReconsumeTimes == 0 {
				return errors.New("try again")
			}
			return nil
		})
		m.await("failed")
		e.wipe()
		e.add("new")
		close(wiped)
		m.finish("failed", "new", "failed")
	})
}

func TestResetToTheEndFreesABlockedQueue(t *testing.T) {
	withRestorableBroker(t, func(e *restorableEnv) {
		e.add("bad", "bad")
		o := e.subscription()
		o.Orderly = true
		m := e.consume(o, func(_ context.Context, m *client.Message) error {
			if string(m.Body) == "bad" {
				return errors.New("cannot parse it")
			}
			return nil
		})
		m.await("bad")
		e.callBroker(protocol.InvokeBrokerToResetOffset, &protocol.ResetOffsetRequest{Group: e.group, Topic: e.topic, Timestamp: -1, IsForce: true}, nil)
		e.add("good")
		m.await("good")
		e.awaitCommitted(e.queue, 3)
	})
}

func TestQueuesGoOnlyToMembersThatSubscribe(t *testing.T) {
	withRestorableBroker(t, func(e *restorableEnv) {
		e.topic = "payments"
		queues, other := e.createTopic(2), e.subscription()
		e.createNamedTopic("other", 1)
		other.Subscriptions[0].Topic = "other"
		e.consume(other, nil)
		m := e.consume(e.subscription(), nil)
		time.Sleep(time.Second)
		e.fill(e.producer(), queues[0], "a")
		e.fill(e.producer(), queues[1], "b")
		m.finish("a", "b")
	})
}

func TestRollingChangeOfTagsIsReportedAndCompletes(t *testing.T) {
	withRestorableBroker(t, func(e *restorableEnv) {
		before, after := e.subscription(), e.subscription()
		before.Subscriptions[0].Tags, after.Subscriptions[0].Tags = "paid", "paid || refunded"
		old := e.consume(before, nil)
		e.wantLog("different subscriptions", false)
		m := e.consume(after, nil)
		e.wantLog("different subscriptions", true)
		e.check(old.Close())
		e.send(e.producer(), "refund", client.WithTag("refunded"))
		m.finish("refund")
	})
}
