package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file counts the rows that the table has of some messages.

var errNoLookUp = errors.New("cannot look up rows in the table")

// countRows takes the parameters of insertRows. For each message whose group has rows, it returns its number, from 1, and
// the counts of a forward.RowCount. It sorts where a join could compare each message with each row of its millisecond.
// Earlier releases have stored identity.PropertyVia and cargo.PropertyReplay, and no body beside a raw_body.
const countRows = `WITH m AS (SELECT * FROM ROWS FROM (unnest($1),unnest($2),unnest($3),unnest($4),unnest($5),unnest($6),unnest($7),unnest($8)) ` +
	`WITH ORDINALITY m(time,origin,topic,ordering_key,id,body,raw_body,properties,n)) ` +
	`SELECT n, in_group, equal FROM (SELECT n, count(*) FILTER (WHERE n IS NULL) OVER (PARTITION BY id,time,origin,topic) in_group, ` +
	`count(*) FILTER (WHERE n IS NULL) ` +
	`OVER (PARTITION BY id,time,origin,topic,ordering_key,CASE WHEN raw_body IS NULL THEN body END,raw_body,properties) equal FROM (` +
	`SELECT time,origin,topic,ordering_key,id,body::jsonb,raw_body,properties::jsonb,n FROM m UNION ALL ` +
	`SELECT time,origin,topic,ordering_key,id,body::jsonb,raw_body,` +
	`nullif(properties::jsonb-'` + identity.PropertyVia + `'-'` + cargo.PropertyReplay + `','{}'),NULL FROM %s ` +
	`WHERE (origin,time) IN (SELECT origin,time FROM m)) a) b WHERE n>0 AND in_group>0`

// limitLookUp has a look-up fail if it takes longer than $1, as in a large table without an index, or if a policy would hide rows.
const limitLookUp = `SELECT set_config('statement_timeout',$1,true), set_config('row_security','off',true)`

// countRows implements forward.Features.Rows.
func (d *Driver) countRows(ctx context.Context, b forward.Batch) ([]forward.RowCount, error) {
	counts, err := d.lookUp(ctx, d.NewExporter(b), b.Messages)
	if errors.As(err, new(*connectionError)) { // it may have ended while it was idle
		return d.lookUp(ctx, d.NewExporter(b), b.Messages)
	}
	return counts, err
}

// lookUp returns the count of each message. The error wraps errNoLookUp unless another attempt may succeed.
func (d *Driver) lookUp(ctx context.Context, t *forward.Transfer, ms []message.Message) ([]forward.RowCount, error) {
	counts, one, edge := make([]forward.RowCount, len(ms)), new(row), []byte(d.Ledger().Edge())
	for next := 0; next < len(ms); {
		var asked []*forward.RowCount
		rows := &columnArrays{whole: true}
		for ; next < len(ms) && rows.size() < maxRequestBytes; next++ {
			if one.fill(t, &ms[next], edge) == nil {
				rows.add(one)
				counts[next].Group, counts[next].Content = one.hashes()
				asked = append(asked, &counts[next])
			}
		}
		if len(asked) == 0 {
			break
		}
		result, err := d.queryCounts(ctx, rows)
		if err != nil {
			return nil, err
		}
		for _, values := range result {
			var n, inGroup, equal int64
			if !scan(values, &n, &inGroup, &equal) || n < 1 || n > int64(len(asked)) {
				return nil, errUnexpected
			}
			asked[n-1].InGroup, asked[n-1].Equal = inGroup, equal
		}
	}
	return counts, nil
}

// hashes returns those of a forward.RowCount.
func (r *row) hashes() (group, content uint64) {
	digest := xxhash.NewWithSeed(uint64(r.time))
	sum := func(columns ...[]byte) uint64 {
		for _, column := range columns { // a Digest never fails
			_, _ = digest.Write(column)
			_, _ = digest.Write([]byte{0}) // which only raw_body, the last column, can contain
		}
		return digest.Sum64()
	}
	return sum(r.origin, r.topic, r.id), sum(r.orderingKey, r.properties, r.body, r.rawBody)
}

// queryCounts returns the result of countRows. A table that is missing has no rows.
func (d *Driver) queryCounts(ctx context.Context, rows *columnArrays) (counts [][]string, _ error) {
	limit := command{sql: limitLookUp, parameters: text(decimal(min(d.pool.timeout*3/4, time.Hour).Milliseconds()))}
	count := rows.commands(d.copies.count)[0]
	count.rows = &counts
	_, err := d.transactUntil(ctx, "ROLLBACK", []command{limit, count})
	switch response, responded := errors.AsType[*serverError](err); {
	case !responded:
		return counts, err
	case response.Code == undefinedTable:
		return nil, nil
	case response.Routine == "check_enable_rls": // its code is that of any missing right
		return nil, fmt.Errorf("%w: %w", errNoLookUp, forward.ErrRowsHidden)
	case response.Code == lockNotAvailable, response.Code != queryCanceled && slices.Contains(serverClasses, classOf(response.PgError)):
		return nil, fmt.Errorf("%s: %w", errNoLookUp.Error(), err)
	}
	return nil, fmt.Errorf("%w, which needs the right SELECT and an index on (origin, time): %w", errNoLookUp, err)
}
