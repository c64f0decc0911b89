package postgres

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A core that is restored from a backup gets the later messages again from its edges, at other offsets and among new ones.
// Its cursors show only that this has happened; see forward.Transfer.ForkedAt. So each message that may be older than that is
// looked up, and left out if the table has a row that is equal in all columns. Where that is not possible, it is reported.

const (
	// forkMargin lets the edges that are online resend, whatever their clocks say.
	forkMargin = 10 * time.Minute
	// forkMemory ends the look-ups for a producer whose clock stays behind.
	forkMemory = 30 * 24 * time.Hour
	// maxTwins bounds the memory for equal messages, which lie close together.
	maxTwins = 1 << 15
)

var errNoLookUp = errors.New("cannot look for the rows from before a restore")

// countCopies takes the parameters of insertRows. It returns the number of each message that has equal rows, from 1, and how many.
// It sorts where a join could compare each message with each row of its millisecond. Earlier releases have stored identity.PropertyVia,
// and no body beside a raw_body.
const countCopies = `WITH m AS (SELECT * FROM ROWS FROM (unnest($1),unnest($2),unnest($3),unnest($4),unnest($5),unnest($6),unnest($7),unnest($8)) ` +
	`WITH ORDINALITY m(time,origin,topic,ordering_key,id,body,raw_body,properties,n)) ` +
	`SELECT n, copies FROM (SELECT n, count(*) FILTER (WHERE n IS NULL) ` +
	`OVER (PARTITION BY id,time,origin,topic,ordering_key,CASE WHEN raw_body IS NULL THEN body END,raw_body,properties) copies FROM (` +
	`SELECT time,origin,topic,ordering_key,id,body::jsonb,raw_body,properties::jsonb,n FROM m UNION ALL ` +
	`SELECT time,origin,topic,ordering_key,id,body::jsonb,raw_body,nullif(properties::jsonb-'` + identity.PropertyVia + `','{}'),NULL FROM %s ` +
	`WHERE (origin,time) IN (SELECT origin,time FROM m)) a) b WHERE n>0 AND copies>0`

// limitLookUp has a look-up fail if it takes longer than $1, as in a large table without an index, or if a policy would hide rows.
const limitLookUp = `SELECT set_config('statement_timeout',$1,true), set_config('row_security','off',true)`

// copies is what the driver keeps for look-ups.
type copies struct {
	count    string                    // countCopies for the table; empty with a statement
	failedAt atomic.Pointer[time.Time] // when the server last refused one

	mu sync.Mutex
	// twins has the sorted offsets of the messages that were looked up. A producer can send equal messages in one
	// millisecond, and each row stands for only one of them.
	twins, older map[digest][]int64
	offsets      int // added to twins, which replaces older at maxTwins
}

// A digest is that of a row and its source.
type digest [sha256.Size]byte

// earlierTwins remembers a message, and returns how many equal ones precede it.
func (c *copies) earlierTwins(key digest, offset int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.twins == nil || c.offsets >= maxTwins {
		c.older, c.twins, c.offsets = c.twins, map[digest][]int64{}, 0
	}
	offsets := c.twins[key]
	if offsets == nil {
		offsets = c.older[key]
	}
	n, known := slices.BinarySearch(offsets, offset)
	if !known {
		c.twins[key], c.offsets = slices.Insert(offsets, n, offset), c.offsets+1
	}
	return int64(n)
}

// findFormerStore takes the cursors of an earlier id of the core for a fork.
func (p *publisher) findFormerStore(opened *forward.Cursor) error {
	prefix := p.transfer.FormerStores(opened)
	if prefix == "" {
		return nil
	}
	var found [][]string
	_, err := p.d.transact(p.ctx, command{sql: p.d.cursors.findFormer, parameters: text(p.d.Ledger().Edge(), prefix+"-"), rows: &found})
	if len(found) > 0 {
		p.transfer.State.NoteFork()
	}
	return cursorFailed(err)
}

// mayBeCopy reports whether a message can be older than a fork: it was in the backup, or an edge may have sent it again.
// Times are in Unix milliseconds.
func mayBeCopy(m *message.Message, forkedAt int64) bool {
	if m.StoreTimestamp <= forkedAt {
		return true
	}
	return m.StoreTimestamp < forkedAt+forkMemory.Milliseconds() && len(origin.Of(m.Properties)) > 0 &&
		min(m.CorrectedBornTime(), m.StoreTimestamp) < forkedAt+forkMargin.Milliseconds()
}

// leaveOutCopies takes the rows that the table has already out of a request.
func (r *request) leaveOutCopies() error {
	forkedAt := r.transfer.ForkedAt()
	var doubtful []int
	for i := 0; i < len(r.messages) && forkedAt != 0 && !r.transfer.Probe; i++ {
		if mayBeCopy(&r.messages[i], forkedAt) {
			doubtful = append(doubtful, i)
		}
	}
	if len(doubtful) == 0 {
		return nil
	}
	var err error
	if r.copies, err = r.findCopies(doubtful); errors.Is(err, errNoLookUp) {
		r.transfer.ReportCopies(r.messages[doubtful[0]].QueueOffset, r.messages[doubtful[len(doubtful)-1]].QueueOffset+1)
		return nil
	}
	if len(r.copies) == 0 {
		return err
	}
	var missing []message.Message
	for i := range r.messages {
		if _, isCopy := slices.BinarySearch(r.copies, i); !isCopy {
			missing = append(missing, r.messages[i])
		}
	}
	r.store = r.encode(missing).store
	return nil
}

// findCopies returns the sorted indexes of those doubtful messages that the table has.
func (r *request) findCopies(doubtful []int) (found []int, _ error) {
	d := r.d
	if at := d.copies.failedAt.Load(); !d.ownsTable() || at != nil && time.Since(*at) < forkMargin {
		return nil, errNoLookUp
	}
	rows, one, edge := &columnArrays{whole: true}, new(row), []byte(d.Ledger().Edge())
	var twins []int64
	for _, i := range doubtful {
		if err := one.fill(r.transfer, &r.messages[i], edge); err != nil {
			return nil, err
		}
		rows.add(one)
		columns := [][]byte{one.origin, one.topic, one.orderingKey, one.id, one.body, one.rawBody, one.properties}
		key := sha256.Sum256(fmt.Appendf(nil, "%v %d %q", r.transfer.Source, one.time, columns))
		twins = append(twins, d.copies.earlierTwins(key, r.messages[i].QueueOffset))
	}
	counts, err := d.countCopies(r.ctx, rows)
	if err != nil {
		return nil, err
	}
	for _, row := range counts {
		var n, count int64
		if !scan(row, &n, &count) || n < 1 || n > int64(len(doubtful)) {
			return nil, errUnexpected
		}
		if count > twins[n-1] {
			found = append(found, doubtful[n-1])
		}
	}
	slices.Sort(found)
	return found, nil
}

// countCopies returns the result of that statement. The error is errNoLookUp unless another attempt may succeed.
func (d *Driver) countCopies(ctx context.Context, rows *columnArrays) (counts [][]string, _ error) {
	limit := command{sql: limitLookUp, parameters: text(decimal(min(d.pool.timeout*3/4, time.Hour).Milliseconds()))}
	count := rows.commands(d.copies.count)[0]
	count.rows = &counts
	_, err := d.transactUntil(ctx, "ROLLBACK", []command{limit, count})
	switch response, responded := errors.AsType[*serverError](err); {
	case !responded:
		return counts, err
	case response.Code == undefinedTable:
		return nil, nil
	case response.Code == lockNotAvailable, response.Code != queryCanceled && slices.Contains(serverClasses, classOf(response.PgError)):
		return nil, fmt.Errorf("%s: %w", errNoLookUp.Error(), err)
	}
	d.copies.failedAt.Store(new(time.Now()))
	d.pool.log.Warn("cannot look for the rows from before a restore; reporting their range instead", "err", err)
	return nil, errNoLookUp
}
