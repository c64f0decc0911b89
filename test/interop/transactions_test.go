//go:build interop

package interop

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A producer is killed with half of its transactions open. Another of its group decides them.
func TestTransactionsOutliveTheirProducer(t *testing.T) {
	t.Parallel()
	withJavaAndGo(t, func(t *testing.T, namesrv string, c client) {
		const count = 20
		topic := []string{"--namesrv", namesrv, "--topic", "T"}
		p := c.start(t, "transact", append(topic, "--count", fmt.Sprint(count), "--stay", "true")...)
		awaitAcknowledged(t, p, count)
		p.kill()
		c.start(t, "transact", append(topic, "--count", "0")...)
		var committed []acked
		for n := 0; n < count; n += 2 {
			committed = append(committed, acked{key: fmt.Sprint(n)})
		}
		checkCameOnce(t, committed, c.consume(t, len(committed), append(topic, "--timeout", "120")...))
	})
}

// Transactions that a Java producer left open with one broker are decided with the
// other, who asks another producer of the group about each.
func TestTransactionsChangeHands(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	apache := apacheKeeper("apache540")
	for _, way := range [][2]keeper{{sluiceKeeper, sluiceKeeper}, {sluiceKeeper, apache}, {apache, sluiceKeeper}} {
		for _, end := range []string{"stopped", "killed"} {
			t.Run(way[0].name+" "+end+" then "+way[1].name, func(t *testing.T) {
				transactionsChangeHands(t, way[0], way[1], end == "stopped")
			})
		}
	}
}

func transactionsChangeHands(t *testing.T, from, to keeper, stopped bool) {
	const count = 40
	dir := t.TempDir()
	c := from.start(t, dir)
	p := java540.start(t, "transact", "--namesrv", c.namesrv, "--topic", "T", "--count", fmt.Sprint(count))
	if err := p.wait(3 * time.Minute); err != nil {
		t.Fatalf("%v\n%s", err, tail(p))
	}
	if sent := acknowledged(t, p.lines()); len(sent) != count {
		t.Fatalf("%d of %d were sent\n%s", len(sent), count, tail(p))
	}
	java540.consume(t, count/4, "--namesrv", c.namesrv, "--topic", "T", "--group", "before")
	awaitEnded(t, c, count/2)
	c.end(t, stopped)

	other := to.start(t, handOver(t, from, to, dir))
	answers := java540.start(t, "transact", "--namesrv", other.namesrv, "--topic", "T", "--count", "0")
	err := answers.await(3*time.Minute, "questions about all that is open", func(lines []string) bool { return len(asked(lines)) == count/2 })
	if err != nil {
		t.Fatalf("%v: asked about %v", err, asked(answers.lines()))
	}
	var want []string
	for i := range count {
		if i%2 == 0 {
			want = append(want, fmt.Sprint(i))
		} else if i%4 == 3 && !slices.Contains(asked(answers.lines()), fmt.Sprint(i)) {
			t.Errorf("not asked about %d", i)
		}
	}
	// Whatever comes that should not would come before a message behind it.
	java540.consume(t, len(want), "--namesrv", other.namesrv, "--topic", "T", "--group", "all")
	for _, m := range java540.produce(t, "--namesrv", other.namesrv, "--topic", "T", "--first", "1000", "--count", "8") {
		want = append(want, m.key)
	}
	var got []string
	for _, m := range java540.consume(t, len(want), "--namesrv", other.namesrv, "--topic", "T", "--group", "more") {
		got = append(got, m.key)
	}
	slices.Sort(want)
	slices.Sort(got)
	if to.name != sluiceKeeper.name { // asked every second, it delivers what it has not yet noted as ended again
		got = slices.Compact(got)
	}
	if !slices.Equal(got, want) {
		t.Errorf("delivered %v, want %v", got, want)
	}
}

// asked are the keys of the messages that a producer was asked about, each once.
func asked(lines []string) (keys []string) {
	for _, line := range lines {
		if key, ok := strings.CutPrefix(line, "asked "); ok && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// awaitEnded waits until op records name so many half messages. Apache's broker writes them
// every 3 s, and forgets what it has not written even when it is stopped.
func awaitEnded(t *testing.T, c *cluster, count int) {
	t.Helper()
	err := eventually(bootTime, func(context.Context) error {
		ended := 0
		answer := ask(t, c, question{to: "broker", code: protocol.PullMessage, fields: pullFields("ops", message.TopicTransactionOp, 0, 0)})
		err := message.EachRecord(answer.Body, func(record []byte) bool {
			var m message.Message
			err := message.Decode(record, &m)
			ended += bytes.Count(m.Body, []byte{','})
			return err == nil
		})
		if err == nil && ended < count {
			err = fmt.Errorf("%d of %d transactions have ended: %v %s", ended, count, answer.ResponseCode(), answer.Remark)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
