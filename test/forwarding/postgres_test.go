package forwarding

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/pgtest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/postgres"
)

// A postgresCluster is a model of PostgreSQL, with a constraint on the size of bodies.
type postgresCluster struct {
	*pgtest.Server
	name string

	faults refuser // only records the rows that have met one
}

// awaitsRestoreFor is how long the driver leaves a missing table to a restore.
const awaitsRestoreFor = 30 * time.Second

func (c *postgresCluster) hasRefused(body string) bool { return c.faults.hasRefused(body) }

func startPostgres(t *testing.T, network *memnet.Network, name, _ string) cluster {
	c := &postgresCluster{Server: pgtest.Start(t, network), name: name}
	c.SetHook(limitBodies)
	return c
}

func limitBodies(_ string, rows []pgtest.Row) (code string) {
	if slices.ContainsFunc(rows, func(r pgtest.Row) bool { return len(r.Body) > maxBody }) {
		return "23514"
	}
	return ""
}

func (c *postgresCluster) settings(host string) object {
	return object{"kind": "postgres", "table": "readings", "url": strings.Replace(c.URL(), linkHost, host, 1)}
}

func (c *postgresCluster) newSender(l *link) (forward.Sender, error) {
	return postgres.New(postgres.Options{URL: c.URL(), Table: "readings", Network: l})
}

func (c *postgresCluster) stored() (records []record) {
	for _, r := range c.Rows() {
		records = append(records, record{r.Topic, c.name, r.Stored, r.Body})
	}
	return records
}

func (c *postgresCluster) crashDuring(_ *rand.Rand, work func(), downtime time.Duration) {
	work()
	c.Stop()
	time.Sleep(downtime)
	c.Restart()
}

func (c *postgresCluster) backUp(*rand.Rand) func() { return c.BackUp() }

// degrade fails half of the statements of one type: for a full disk, a read-only server, a missing right or column, a
// deadlock, or in a pooler.
func (c *postgresCluster) degrade(rng *rand.Rand) func() {
	statement, code := pick(rng, "INSERT", "WITH", "COMMIT"), pick(rng, "53100", "25006", "42501", "42703", "40P01", "08P01")
	own := rand.New(rand.NewPCG(rng.Uint64(), 0))
	var inserted []pgtest.Row // since the last failure
	c.SetHook(func(sql string, rows []pgtest.Row) string {
		inserted = append(inserted, rows...)
		if strings.HasPrefix(sql, statement) && own.IntN(2) == 0 {
			for _, row := range inserted {
				c.faults.noteTransient(-1, row.Body)
			}
			inserted = nil
			return code
		}
		return limitBodies(sql, rows)
	})
	return func() { c.SetHook(limitBodies) }
}
