//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	ours "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// A keeper is a kind of broker that can be started on another's store.
type keeper struct {
	name  string
	start func(t *testing.T, dir string) *cluster
	store string // of the directory given to start
	batch string // how many messages are sent to it at once
	// beforeHandOver, if set, may change the stopped store.
	beforeHandOver func(t *testing.T, store string)
}

func apacheKeeper(release string) keeper {
	batch := "8"
	if release == "apache497" {
		batch = "1" // it gives all messages of a batch of a 5.4.0 client one unique key
	}
	return keeper{release, func(t *testing.T, dir string) *cluster { return startApacheAt(t, release, dir, savedTimers) }, filepath.Join("broker", "store"), batch, nil}
}

var sluiceKeeper = keeper{"sluice", startSluiceAt, filepath.Join("broker", "broker"), "8", nil}

// handOver moves a stopped keeper's store to where another one looks for it.
func handOver(t *testing.T, from, to keeper, dir string) string {
	t.Helper()
	if from.beforeHandOver != nil {
		from.beforeHandOver(t, filepath.Join(dir, from.store))
	}
	next := t.TempDir()
	if err := os.MkdirAll(filepath.Join(next, "broker"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dir, from.store), filepath.Join(next, to.store)); err != nil {
		t.Fatal(err)
	}
	return next
}

// A store that Apache's broker wrote is served by ours, and the other way
// round, after a clean stop and after a kill: every acknowledged message at its
// place, found by its keys, topics and offsets kept, and new ones behind.
func TestStoresChangeHands(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for _, apache := range []keeper{apacheKeeper("apache540"), apacheKeeper("apache497")} {
		for _, way := range [][2]keeper{{sluiceKeeper, apache}, {apache, sluiceKeeper}} {
			for _, end := range []string{"stopped", "killed"} {
				t.Run(way[0].name+" "+end+" then "+way[1].name, func(t *testing.T) {
					changeHands(t, way[0], way[1], end == "stopped")
				})
			}
		}
	}
}

func changeHands(t *testing.T, from, to keeper, stopped bool) {
	dir := t.TempDir()
	c := from.start(t, dir)
	sent := java540.produce(t, "--namesrv", c.namesrv, "--topic", "Store", "--count", "200", "--tags", "A,B,C")
	sent = append(sent, java540.produce(t, "--namesrv", c.namesrv, "--topic", "Store", "--first", "1000", "--count", "200", "--batch", from.batch)...)
	checkDelivered(t, sent, java540.consume(t, len(sent), "--namesrv", c.namesrv, "--topic", "Store", "--group", "before"))
	offsets := committed(t, c, "before", sent)
	c.end(t, stopped)
	there := handOver(t, from, to, dir)
	other := to.start(t, there)
	checkDelivered(t, sent, java540.consume(t, len(sent), "--namesrv", other.namesrv, "--topic", "Store", "--group", "other"))
	if stopped { // both save offsets now and then, and when they stop
		for queue, now := range committed(t, other, "before", sent) {
			if now != offsets[queue] {
				t.Errorf("queue %d: offset %d was committed, it is %d now", queue, offsets[queue], now)
			}
		}
	}
	findByKeys(t, other, sent)
	// The queues go on where they ended.
	more := java540.produce(t, "--namesrv", other.namesrv, "--topic", "Store", "--first", "5000", "--count", "40")
	for _, m := range more {
		for _, s := range sent {
			if s.queue == m.queue && m.offset <= s.offset {
				t.Fatalf("queue %d goes on at %d, %d was taken", m.queue, m.offset, s.offset)
			}
		}
	}
	findByKeys(t, other, more)
	// And back, after the other kind of end.
	other.end(t, !stopped)
	again := from.start(t, handOver(t, to, from, there))
	all := append(sent, more...)
	checkDelivered(t, all, java540.consume(t, len(all), "--namesrv", again.namesrv, "--topic", "Store", "--group", "again"))
	findByKeys(t, again, all)
}

func (c *cluster) end(t *testing.T, properly bool) {
	t.Helper()
	if !properly {
		c.broker.kill()
		return
	}
	if err := c.broker.stop(); err != nil {
		t.Fatal(err)
	}
}

// ourClient is a client of ours that runs until the test ends.
func ourClient(t *testing.T, c *cluster) *ours.Client {
	t.Helper()
	client, err := ours.New(ours.Options{NameServers: []string{c.namesrv}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- client.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-ended })
	return client
}

// committed are a group's offsets in the queues that messages were sent to.
func committed(t *testing.T, c *cluster, group string, sent []acked) map[int]int64 {
	t.Helper()
	client := ourClient(t, c)
	route, err := admin.Route(t.Context(), client, "Store")
	if err != nil || len(route.BrokerDatas) != 1 {
		t.Fatalf("route of Store: %v, %+v", err, route)
	}
	offsets := map[int]int64{}
	for _, s := range sent {
		offsets[s.queue] = -1
	}
	for queue := range offsets {
		resp, err := client.Call(t.Context(), route.BrokerDatas[0].BrokerAddrs[0], protocol.NewRequest(protocol.QueryConsumerOffset,
			&protocol.QueryConsumerOffsetRequest{ConsumerGroup: group, Topic: "Store", QueueID: int32(queue)}, nil))
		var h protocol.OffsetResponse
		if err == nil {
			err = errors.Join(resp.Err(), resp.DecodeHeader(&h))
		}
		if err != nil {
			t.Fatalf("offset of %s in queue %d: %v", group, queue, err)
		}
		offsets[queue] = h.Offset
	}
	return offsets
}

// findByKeys demands that some of the messages are found by their key and by their
// unique key.
func findByKeys(t *testing.T, c *cluster, sent []acked) {
	t.Helper()
	client := ourClient(t, c)
	for i := 0; i < len(sent); i += len(sent) / 5 {
		for kind, key := range map[admin.KeyKind]string{admin.AnyKey: sent[i].key, admin.UniqueKey: sent[i].id} {
			err := eventually(bootTime, func(ctx context.Context) error { // indexes are written behind the log
				found, err := admin.Query(ctx, client, admin.KeyQuery{Topic: "Store", Key: key, Kind: kind, End: time.Now().Add(time.Hour), Max: 10})
				if err == nil && (len(found) != 1 || found[0].QueueOffset != sent[i].offset || int(found[0].QueueID) != sent[i].queue) {
					err = fmt.Errorf("found %d messages", len(found))
				}
				return err
			})
			if err != nil {
				t.Errorf("look for %+v by %s: %v", sent[i], key, err)
			}
		}
	}
}

// Messages that wait on a delay level of Apache's broker still wait, and come when
// they are due, after our broker had the store and made its queues anew.
func TestDelayedMessagesKeepTheirTime(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	apache := apacheKeeper("apache540")
	dir := t.TempDir()
	c := apache.start(t, dir)
	java540.produce(t, "--namesrv", c.namesrv, "--topic", "Later", "--count", "1")
	began := time.Now()
	sent := java540.produce(t, "--namesrv", c.namesrv, "--topic", "Later", "--first", "100", "--count", "20", "--delay-level", "5")
	c.broker.kill()
	dir = handOver(t, apache, sluiceKeeper, dir)
	if err := os.RemoveAll(filepath.Join(dir, sluiceKeeper.store, "consumequeue")); err != nil {
		t.Fatal(err)
	}
	c = sluiceKeeper.start(t, dir)
	if err := c.broker.stop(); err != nil {
		t.Fatal(err)
	}
	c = apache.start(t, handOver(t, sluiceKeeper, apache, dir))
	got := java540.consume(t, len(sent)+1, "--namesrv", c.namesrv, "--topic", "Later", "--group", "later")
	if took := time.Since(began); took < time.Minute {
		t.Errorf("they were due after a minute and came after %v", took)
	}
	checkCameOnce(t, sent, got)
}

// TestTimersChangeHands: messages with a time that wait in the timer wheel of Apache's broker
// come when they are due after our broker has got the store, and what came before does not
// come again.
func TestTimersChangeHands(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	apache := apacheKeeper("apache540")
	dir := t.TempDir()
	c := apache.start(t, dir)
	early := java540.produce(t, "--namesrv", c.namesrv, "--topic", "Timed", "--count", "3", "--delay-millis", "2000")
	java540.consume(t, len(early), "--namesrv", c.namesrv, "--topic", "Timed", "--group", "first")
	began := time.Now()
	sent := java540.produce(t, "--namesrv", c.namesrv, "--topic", "Timed", "--first", "100", "--count", "20", "--delay-millis", "60000")
	c.broker.kill()
	c = sluiceKeeper.start(t, handOver(t, apache, sluiceKeeper, dir))
	got := java540.consume(t, len(early)+len(sent), "--namesrv", c.namesrv, "--topic", "Timed", "--group", "second")
	if took := time.Since(began); took < time.Minute {
		t.Errorf("they were due after a minute and came after %v", took)
	}
	checkCameOnce(t, append(early, sent...), got)
}
