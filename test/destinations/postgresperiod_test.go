//go:build interop

package destinations

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/postgres"
)

// A fleet is a core that forwards to a table, with shops that have joined it.
type fleet struct {
	*core
	gateway string
	db      *postgres.Server
	since   string
}

func startFleet(t *testing.T) *fleet {
	c := &core{host: newHost(t), namesrv: harness.FreeAddrTB(t), broker: harness.FreeAddrTB(t)}
	f := &fleet{core: c, gateway: harness.FreeAddrTB(t), db: postgres.Start(t), since: time.Now().Add(-time.Minute).Format(time.RFC3339)}
	c.command("init", "--address", f.gateway, "--data", c.data)
	initial, err := os.ReadFile(c.file)
	fixture.Must(t, err)
	fixture.WriteFile(t, c.file, fmt.Sprintf("%sadmin: {listen: %q}\nnamesrv: {listen: %q}\nbroker: {listen: %q, namesrv: [%[3]q], vip_channel: false, upstreams: {db: %[5]s}}\n",
		initial, c.admin, c.namesrv, c.broker, tableAt(f.db, "readings")))
	c.start()
	return f
}

// join starts a shop. keys are further ones of its section sidecar.
func (f *fleet) join(id, keys string) *shop {
	s := &shop{host: newHost(f.t), input: harness.FreeAddrTB(f.t)}
	s.command("join", strings.TrimSpace(f.command("edge", "token", "--id", id)), "--data", s.data)
	s.write(fmt.Sprintf(`roles: [sidecar], sidecar: {remote: manage, inputs: {http: {listen: %q}, rocketmq: {listen: ""}},
  upstreams: {core: {url: "sluice://%s"}}, %s}`, s.input, f.gateway, keys))
	s.start()
	return s
}

// reconcile requires an exit code and some patterns in the output, which it returns.
func (f *fleet) reconcile(flags string, code int, patterns ...string) string {
	f.t.Helper()
	out, err := exec.Command(harness.Binary(), append([]string{"reconcile", "--since", f.since, "-c", f.file}, strings.Fields(flags)...)...).CombinedOutput()
	got := 0
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		got = exit.ExitCode()
	}
	for _, pattern := range append(patterns, "") {
		if got != code || !regexp.MustCompile(pattern).Match(out) {
			f.t.Fatalf("reconcile %s exits with %d, want %d and %q:\n%s", flags, got, code, pattern, out)
		}
	}
	return string(out)
}

// replay runs a replay at the core, and requires the rows after it.
func (f *fleet) replay(s *shop, flags string, rows int) {
	f.t.Helper()
	f.command(append([]string{"upstream", "replay", "--since", f.since}, strings.Fields(flags)...)...)
	s.awaitDrained()
	f.awaitDrained()
	if got := f.db.SQL(`SELECT count(*), count(properties) FROM readings`); got[0] != fmt.Sprint(rows, "|0") {
		f.t.Fatalf("after the replay %s, the table has %s rows and properties, want %d|0", flags, got, rows)
	}
}

func TestPostgresPeriodIsProvedAndRepaired(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	one, two := f.join("shop-1", ""), f.join("shop-2", "")
	one.send("readings", "", 0, 3000, jsonReading)
	two.send("readings", "", 0, 10, jsonReading)
	const twins = `{"id":"a","body":"same"}` + "\n" + `{"id":"a","body":"same"}` + "\n" + `{"id":"b","body":"one"}` + "\n" + `{"id":"b","body":"two"}` + "\n"
	_, err := readResponse(web.Post("http://"+one.input+"/v1/topics/readings/messages", "application/x-ndjson", strings.NewReader(twins)))
	fixture.Must(t, err)
	one.awaitDrained()
	f.awaitDrained()
	f.reconcile("", 0, `shop-1 +readings +shop-1 +core +3004 equal`, `shop-2 +readings +\(core\) +db +10 equal`, `2 of 2 edges`)

	// Each kind of replay repairs the same damage, also after the others have left their copies in the core's log.
	const damage = `DELETE FROM readings WHERE origin = 'shop-1' AND ((body->>'n')::int % 100 = 0 OR raw_body = 'one' OR seq = (SELECT min(seq) FROM readings WHERE id = 'a'))`
	for _, flags := range []string{"core --edge shop-1", "core --edge shop-1 --until last", "db", "db --origin shop-1", "core --edge shop-1"} {
		f.db.SQL(damage)
		f.reconcile("--origin shop-1", 1, `2972 equal, 32 missing`, `12 are not listed`)
		f.reconcile("--origin shop-2", 0)
		f.replay(one, flags, 3014)
		f.reconcile("--origin shop-1", 0, `db +3004 equal`)
	}

	f.db.SQL(`UPDATE readings SET body = '{}' WHERE origin = 'shop-2' AND body->>'n' = '1';
		INSERT INTO readings SELECT * FROM readings WHERE origin = 'shop-2' AND body->>'n' = '2';
		DELETE FROM readings WHERE origin = 'shop-2' AND body->>'n' = '3'`)
	id := f.db.SQL(`SELECT id FROM readings WHERE body = '{}'`)[0]
	out := f.reconcile("--origin shop-2", 1, `1 different, 1 doubled, 8 equal, 1 missing`, `different: \S+ `+id)
	f.command(strings.Fields(regexp.MustCompile(`sluice (upstream replay .*)`).FindStringSubmatch(out)[1])...)
	f.replay(two, "core --edge shop-2", 3015)
	f.reconcile("--origin shop-2", 1, `1 different, 1 doubled, 9 equal\n`)
}

func TestPostgresReplayOfAnEdgeWaitsForTheRightToLookUp(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	s := f.join("shop-1", "")
	s.send("readings", "", 0, 5, jsonReading)
	f.awaitDrained()
	f.db.SQL(`ALTER TABLE readings RENAME origin TO hidden`) // fails the look-up as a missing right does
	f.command("upstream", "replay", "core", "--edge", "shop-1", "--since", f.since)
	fixture.Eventually(t, func() error {
		if status := f.forwarding(); !status.offlineFor("cannot look up rows") {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
	f.db.SQL(`ALTER TABLE readings RENAME hidden TO origin`)
	f.replay(s, "core --edge shop-1", 5)
}

func TestPostgresPeriodOfARestoredEdgeIsNoProof(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	s := f.join("shop-1", "")
	s.send("readings", "", 0, 5, jsonReading)
	s.Stop()
	restore := s.backUp()
	s.start()
	s.send("readings", "", 5, 10, jsonReading)
	restore()
	s.send("readings", "", 10, 11, jsonReading)
	f.awaitDrained()
	f.reconcile("--origin shop-1", 3, `of the 11 messages`)
}

func TestPostgresPeriodOfTwoBrokerGroups(t *testing.T) {
	t.Parallel()
	f := &fleet{db: postgres.Start(t), since: "1h"}
	upstreams := `upstreams: {db: ` + tableAt(f.db, "readings") + `}`
	f.core = startCore(t, upstreams)
	second := newHost(t)
	second.write(fmt.Sprintf(`roles: [broker], broker: {name: broker-b, listen: %q, namesrv: [%q], vip_channel: false, %s}`, harness.FreeAddrTB(t), f.namesrv, upstreams))
	second.start()
	for _, broker := range []string{"broker-a", "broker-b"} {
		fixture.Eventually(t, func() error {
			return exec.Command(harness.Binary(), "topic", "create", "readings", "--queues", "1", "--broker", broker, "-c", f.file).Run()
		})
	}
	s := f.startShop("shop-1")
	for key := range 20 {
		s.send("readings", fmt.Sprint("key-", key), 0, 5, jsonReading)
	}
	f.awaitDrained()
	second.awaitDrained()
	requireRows(t, f.db, `SELECT count(DISTINCT edge) FROM sluice_cursors WHERE next > 0`, "2")

	f.db.SQL(`DELETE FROM readings`)
	f.reconcile("--origin shop-1", 1, `db +100 missing`)
	f.command("upstream", "replay", "db", "--origin", "shop-1", "--since", f.since)
	f.awaitDrained()
	second.awaitDrained()
	requireRows(t, f.db, `SELECT count(*) FROM readings`, "100")

	second.Stop()
	f.reconcile("--origin shop-1", 3, `broker-b is away`)
	f.core = &core{host: s.host}
	f.reconcile("", 3, `100 unasked`, `broker-b is away`)
}

func TestPostgresPeriodWithMessagesThatAreLeftOut(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	s := f.join("shop-1", `streams: [{name: readings, topics: [readings], on_change: {fields: [celsius=0.5], heartbeat: 1h}}],
  routes: [{topics: [sales], upstream: core, filter: "body.n < 5"}, {topics: ["*"], upstream: core}]`)
	s.send("readings", "fridge", 0, 10, jsonReading)
	s.send("sales", "", 0, 10, jsonReading)
	f.awaitDrained()
	f.reconcile("--origin shop-1", 0, `1 equal, 9 unchanged`, `5 equal, 5 filtered`)
	for range 2 {
		f.replay(s, "core --edge shop-1 --unchanged", 15)
	}
	f.reconcile("--origin shop-1", 0, `readings +\(core\) +db +10 equal`)

	// A dead letter fails the proof, and so does one that was dropped, until a replay has stored its row.
	f.db.SQL(`ALTER TABLE readings ADD CONSTRAINT odd CHECK (topic <> 'doors' OR body->>'n' <> '1')`)
	s.send("doors", "", 0, 3, jsonReading)
	fixture.Eventually(t, func() error {
		if len(f.db.SQL(`SELECT 1 FROM readings WHERE topic = 'doors'`)) < 2 || !strings.Contains(f.command("dlq", "list"), "doors") {
			return errors.New("no dead letter yet")
		}
		return nil
	})
	f.reconcile("--topic doors", 1, `1 parked`, `sluice dlq replay`)
	f.command("dlq", "drop", "--all", "--yes")
	f.reconcile("--topic doors", 1, `1 dropped`, `sluice upstream replay db`)
	f.db.SQL(`ALTER TABLE readings DROP CONSTRAINT odd; DELETE FROM readings WHERE topic = 'SLUICE_GAPS'`)
	f.command("upstream", "replay", "db", "--since", f.since, "--origin", "shop-1", "--topic", "doors")
	f.awaitDrained()
	f.reconcile("--topic doors", 0, `db +3 equal`)

	// What cannot be known is no proof.
	f.reconcile("--origin shop-9", 3, `lists no edge shop-9`)
	f.reconcile("--topic door", 3, `no route has`)
	f.command("topic", "delete", "sales", "--yes")
	f.reconcile("--origin shop-1 --topic sales", 3)
	f.db.Crash()
	f.reconcile("--topic doors", 3, `3 unasked`)
	f.db.Start()
	s.Stop()
	f.reconcile("--topic doors", 3, `edge shop-1 cannot be asked`)
}
