//go:build release

package release

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/pgtest"
	"github.com/sluicemq/sluice/sockets"
)

// In these tests an upstream has messages that a released sidecar counts as unacknowledged. Only the cursor at the
// upstream keeps the next version from sending them again.

func TestKafkaCursorUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		kafka := kafkatest.Start(t, sockets.OrSystem(nil), kafkatest.Options{ID: "hub", Topics: []string{"readings"}})
		e := newForwardingEdge(t, "kafka", kafka.URL())
		forwarded, unacknowledged, backlog := numbered("forwarded", 10), numbered("unacknowledged", 10), numbered("backlog", 10)
		e.start(released)
		e.post("readings", forwarded...)
		e.awaitBacklog(0)

		// The next transaction commits, and the sidecar can neither learn that nor read its cursor.
		failures := map[kmsg.Key]int16{kmsg.EndTxn: kerr.RequestTimedOut.Code, kmsg.InitProducerID: kerr.RequestTimedOut.Code}
		kafka.SetHook(func(key kmsg.Key, _ string) int16 { return failures[key] })
		e.post("readings", unacknowledged...)
		await(t, "an unacknowledged record", func() bool { return len(kafka.Records("readings")) > len(forwarded) })
		e.post("readings", backlog...)
		e.awaitBacklog(len(unacknowledged) + len(backlog))
		how.stop(e.Child)

		kafka.SetHook(nil)
		e.start(current)
		e.post("readings", "after")
		e.awaitDelivered()
		var got []string
		records := kafka.Records("readings")
		for _, r := range records {
			got = append(got, string(r.Value))
			if r.Partition != records[0].Partition {
				t.Fatalf("the ordering key is in the partitions %d and %d", records[0].Partition, r.Partition)
			}
		}
		if want := slices.Concat(forwarded, unacknowledged, backlog, []string{"after"}); !slices.Equal(got, want) {
			t.Errorf("Kafka has %.16q, want %.16q", got, want)
		}
	})
}

func TestHTTPCursorUpgrade(t *testing.T) {
	t.Parallel()
	eachLinkUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown, next linkVersions) {
		hub := newOfflineEdge(t)
		hub.start(released)
		link := startProxy(t, hub.http.address, anyBytes, "")
		e := newForwardingEdge(t, "http", "http://"+link.address+"/v1/topics/{topic}/messages")
		forwarded, unacknowledged, backlog := numbered("forwarded", 10), numbered("unacknowledged", 10), numbered("backlog", 10)
		e.start(released)
		e.post("readings", forwarded...)
		e.awaitBacklog(0)

		link.dropResponses.Store(true)
		e.post("readings", unacknowledged...)
		link.awaitUnacknowledged(connect(t, hub.rocketmq, admin), len(forwarded))
		how.stop(hub.Child)
		e.post("readings", backlog...)
		e.awaitBacklog(len(unacknowledged) + len(backlog))
		how.stop(e.Child)

		link.dropResponses.Store(false)
		hub.start(next.core)
		e.start(next.edge)
		e.post("readings", "after")
		connect(t, hub.rocketmq, admin).expect("readings", slices.Concat(forwarded, unacknowledged, backlog, []string{"after"})...)
		e.awaitDelivered()
	})
}

func TestPostgresCursorUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		database := pgtest.Start(t, loopback(t))
		address, err := url.Parse(database.URL())
		check(t, err)
		link := startProxy(t, address.Host, anyBytes, "")
		address.Host = link.address
		e := newForwardingEdge(t, "postgres", address.String())
		e.editConfig("kind: postgres", "kind: postgres, table: readings")
		forwarded, unacknowledged, backlog := numbered("forwarded", 10), numbered("unacknowledged", 10), numbered("backlog", 10)
		e.start(released)
		e.post("readings", forwarded...)
		e.awaitBacklog(0)

		// The response to the next transaction with rows is the first that is lost.
		database.SetHook(func(_ string, rows []pgtest.Row) string {
			if len(rows) > 0 {
				link.dropResponses.Store(true)
			}
			return ""
		})
		e.post("readings", unacknowledged...)
		await(t, "an unacknowledged row", func() bool { return len(database.Rows()) > len(forwarded) })
		database.Stop()
		e.post("readings", backlog...)
		e.awaitBacklog(len(unacknowledged) + len(backlog))
		how.stop(e.Child)

		database.SetHook(nil)
		link.dropResponses.Store(false)
		database.Restart()
		e.start(current)
		e.post("readings", "after")
		e.awaitDelivered()
		if got, want := bodiesOf(database.Rows()), slices.Concat(forwarded, unacknowledged, backlog, []string{"after"}); !slices.Equal(got, want) {
			t.Errorf("the table has %.16q, want %.16q", got, want)
		}
	})
}

// TestPostgresTableUpgrade compares the statements of two versions, because the simulated server ignores columns. The
// table of a release must take the current rows, and number them itself if it has seq.
func TestPostgresTableUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, since(fifthRelease), func(t *testing.T, released *version) {
		database := pgtest.Start(t, loopback(t))
		e := newForwardingEdge(t, "postgres", database.URL())
		e.editConfig("kind: postgres", "kind: postgres, table: readings")
		statementsOf := func(v *version) string {
			var log bodyLog
			database.SetHook(func(sql string, _ []pgtest.Row) string {
				log.add(sql)
				return ""
			})
			e.start(v)
			e.post("readings", v.name)
			e.awaitDelivered()
			e.Stop()
			return strings.Join(log.all(), "\n")
		}
		created := strings.Join(submatches(statementsOf(released), `CREATE TABLE (?:IF NOT EXISTS )?\S*readings\S* \((.*)\)`), ", ")
		columns := submatches(created, `(?:^|, )(\w+) `)
		if len(columns) == 0 || slices.Contains(columns, "seq") != released.includes(sixthRelease) {
			t.Fatalf("the released table has the columns %q", columns)
		}

		statements := statementsOf(current)
		inserts := submatches(statements, `INSERT INTO \S*readings\S* \(([^)]*)\)`)
		if len(inserts) == 0 || strings.Contains(statements, "CREATE") {
			t.Fatalf("want an INSERT into the released table and no CREATE, got:\n%s", statements)
		}
		want := slices.DeleteFunc(columns, func(name string) bool { return name == "seq" })
		if got := submatches(inserts[0], `(\w+)`); !slices.Equal(got, want) {
			t.Errorf("the INSERT sets the columns %q, want %q", got, want)
		}
	})
}

// newForwardingEdge returns an edge that forwards the topic readings.
func newForwardingEdge(t *testing.T, kind, url string) *edge {
	return newEdge(t, fmt.Sprintf(`
  upstreams: {hub: {kind: %s, url: %q, timeout: 1m, backoff: {min: 50ms, max: 1s}}}
  routes: [{topics: [readings], upstream: hub}]
`, kind, url))
}

// The new name and address are no rename, so only the released version's rows show what is stored.
func TestPostgresCursorsOfAReplacedUpstream(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		primary, replica := pgtest.Start(t, loopback(t)), pgtest.Start(t, loopback(t))
		e := newForwardingEdge(t, "postgres", primary.URL())
		e.editConfig("kind: postgres", "kind: postgres, table: readings")
		replicated, lacking := numbered("replicated", 10), numbered("lacking", 10)
		e.start(released)
		e.post("readings", replicated...)
		e.awaitBacklog(0)
		primary.Dump()(replica)
		e.post("readings", lacking...)
		e.awaitBacklog(0)
		how.stop(e.Child)

		e.editConfig(primary.URL(), replica.URL())
		e.editConfig("{hub:", "{standby:")
		e.editConfig("upstream: hub", "upstream: standby")
		want := slices.Concat(replicated, lacking)
		for n, v := range []*version{current, released.peer(), current} {
			e.start(v)
			want = append(want, fmt.Sprint("after-", n))
			e.post("readings", want[len(want)-1])
			await(t, "the last row", func() bool { return slices.Contains(bodiesOf(replica.Rows()), want[len(want)-1]) })
			how.stop(e.Child)
		}
		if got := bodiesOf(replica.Rows()); !slices.Equal(got, want) {
			t.Errorf("the table has %.16q, want %.16q", got, want)
		}
	})
}
