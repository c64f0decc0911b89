package broker

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// fileDamages map the content of a file to its damaged content, or to nil to remove the file.
var fileDamages = map[string]func([]byte) []byte{
	"truncated": func(data []byte) []byte { return data[:len(data)/2] },
	"garbage":   func([]byte) []byte { return []byte("\x00\xff{\n") },
	"empty":     func([]byte) []byte { return []byte{} },
	"missing":   func([]byte) []byte { return nil },
	"no rows":   func([]byte) []byte { return []byte(`{"topicConfigTable":{}}`) },
}

func damageConfig(t *testing.T, dir, pattern string, damage func([]byte) []byte) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "config", pattern))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err = errors.Join(err, os.Remove(path)); err == nil {
			if data = damage(data); data != nil {
				err = os.WriteFile(path, data, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// crashedWithOrders returns a crashed store with one message in each of the 4 queues of "orders". The
// table's last change created that topic, or raised its queue count from before. padding is the
// number of other topics.
func crashedWithOrders(t *testing.T, before int32, padding int) string {
	t.Helper()
	e := start(t, t.TempDir(), nil)
	var others []protocol.TopicConfig
	for i := range padding {
		others = append(others, topicConfig(fmt.Sprint("other", i)))
	}
	if err := e.broker.topics.Update(others...); err != nil {
		t.Fatal(err)
	}
	if before > 0 {
		e.createTopic("orders", before)
	}
	time.Sleep(time.Second)
	e.createTopic("orders", 4)
	for queue := range int32(4) {
		e.mustSend("orders", queue, "", "m")
	}
	return e.crashCopy(t)
}

func (e *engine) wantOrders(t *testing.T) {
	t.Helper()
	for queue := range int32(4) {
		if got := e.pullAll("orders", queue, 0); len(got) != 1 {
			t.Errorf("queue %d has %d readable messages, want 1", queue, len(got))
		}
	}
}

func TestDamagedTopicTableHidesNoMessages(t *testing.T) {
	fixture.Slow(t)
	for name, damage := range fileDamages {
		for _, pattern := range []string{"topics.json", "topics.json*"} {
			for _, before := range []int32{0, 1} {
				t.Run(fmt.Sprintf("%s %s, %d queues before", name, pattern, before), func(t *testing.T) {
					simulate(t, func(t *testing.T) {
						dir := crashedWithOrders(t, before, 0)
						damageConfig(t, dir, pattern, damage)
						e := start(t, dir, nil)
						e.wantOrders(t)
						start(t, e.crashCopy(t), nil).wantOrders(t)
					})
				})
			}
		}
	}
}

func TestDamagedTopicJournalHidesNoMessages(t *testing.T) {
	fixture.Slow(t)
	for _, name := range []string{"truncated", "garbage", "missing"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				dir := crashedWithOrders(t, 1, 2500)
				damageConfig(t, dir, "topics.json.journal*", fileDamages[name])
				start(t, dir, nil).wantOrders(t)
			})
		})
	}
}

func TestChangedTopicNameHidesNoMessages(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		dir := crashedWithOrders(t, 0, 0)
		damageConfig(t, dir, "topics.json", func(data []byte) []byte { return bytes.Replace(data, []byte("orders"), []byte("ordess"), 1) })
		start(t, dir, nil).wantOrders(t)
	})
}

func TestTopicTableIsRepairedOnAFullDisk(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		dir := crashedWithOrders(t, 1, 0)
		damageConfig(t, dir, "topics.json", fileDamages["empty"])
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && filepath.Base(op.Name) == "topics.json.tmp" {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		start(t, dir, func(o *Options, _ *spool.Options) { o.FS = disk }).wantOrders(t)
	})
}

func TestRestartKeepsALoweredQueueCount(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := start(t, crashedWithOrders(t, 0, 0), nil)
		e.createTopic("orders", 2)
		if topic, _ := start(t, e.crashCopy(t), nil).broker.topics.Get("orders"); topic.ReadQueueNums != 2 {
			t.Errorf("%d read queues, want 2", topic.ReadQueueNums)
		}
	})
}

func TestRepairRestoresOnlyLiveTopicsOfDelayedMessages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.mustSend("deleted", 0, "DELAY\x013\x02", "m")
		e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "deleted"}, nil)
		e.mustSend("live", 0, "DELAY\x013\x02", "m")
		dir := e.crashCopy(t)
		damageConfig(t, dir, "topics.json", fileDamages["empty"])
		e = start(t, dir, nil)
		time.Sleep(time.Minute)
		if got := e.pullAll("live", 0, 0); len(got) != 1 {
			t.Errorf("%d delayed messages were delivered, want 1", len(got))
		}
		if _, ok := e.broker.topics.Get("deleted"); ok {
			t.Error("the deleted topic is back")
		}
	})
}
