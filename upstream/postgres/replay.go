package postgres

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A replayed message is stored only if the table lacks its row. Its stamp tells how many different messages are equal to it,
// and how many are in its group. A row of the group with other content stands for the message too, because its route or
// somebody else may have changed it.

const (
	// lockReplays makes the transactions that store replayed rows take turns, also those of other hosts.
	lockReplays = `SELECT pg_advisory_xact_lock(hashtext('sluice replay'))`
	// guardGroups fails unless the table still has $5 rows in the groups of the arrays. Its operand is the table.
	guardGroups = `SELECT CASE WHEN count(*)<>$5 THEN '` + fencedText + `' END::int FROM %s ` +
		`WHERE (time,origin,topic,id) IN (SELECT unnest($1),unnest($2),unnest($3),unnest($4))`
)

func isReplayed(m *message.Message) bool {
	_, _, stamped := forward.ReplayStamp(m.Properties)
	return stamped
}

// findReplayed returns the sorted indexes of the replayed messages that the table has, or gets from this request. If
// it lacks any, the request is guarded against another one that stores them first.
func (r *request) findReplayed() (found []int, _ error) {
	first := -1
	for i := 0; i < len(r.messages) && first < 0; i++ {
		if isReplayed(&r.messages[i]) {
			first = i
		}
	}
	if first < 0 {
		return nil, nil
	}
	var counts []forward.RowCount
	var err error
	if r.d.ownsTable() {
		counts, err = r.d.lookUp(r.ctx, r.transfer, r.messages)
	}
	// The messages wait for a right or an index, which is soon added. Nothing lets Sluice see behind a statement or a policy.
	if !r.d.ownsTable() || errors.Is(err, forward.ErrRowsHidden) {
		r.transfer.ReportReplayed(r.messages[first].QueueOffset, r.messages[len(r.messages)-1].QueueOffset+1)
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	// All messages are counted first, because the one that is missing may precede the one that the table has.
	r.countReplayed(counts)
	wanted := r.countReplayed(counts)

	var lacking []message.Message
	added, guarded := map[uint64]int64{}, map[uint64]int64{} // rows by hash
	for i, c := range counts {
		if isReplayed(&r.messages[i]) {
			if c.Equal+added[c.Content] >= wanted[i].Equal || c.InGroup+added[c.Group] >= wanted[i].InGroup {
				found = append(found, i)
				continue
			}
			lacking, guarded[c.Group] = append(lacking, r.messages[i]), c.InGroup
		}
		added[c.Content]++
		added[c.Group]++
	}
	if len(lacking) > 0 {
		var rows int64
		for _, n := range guarded {
			rows += n
		}
		r.guards = []command{{sql: lockReplays}, r.guardGroups(lacking, rows)}
	}
	return found, nil
}

// countReplayed remembers the replayed messages of the request. For each, it returns the rows that are due to the
// messages which its host is known to have replayed.
func (r *request) countReplayed(counts []forward.RowCount) []forward.RowCount {
	wanted := slices.Clone(counts)
	for i, c := range counts {
		if host, number, stamped := forward.ReplayStamp(r.messages[i].Properties); stamped {
			by := xxhash.Sum64(host)
			_, wanted[i].InGroup = r.d.copies.noteTwin(twinKey{by, c.Group}, number)
			_, wanted[i].Equal = r.d.copies.noteTwin(twinKey{by, c.Content}, number)
		}
	}
	return wanted
}

// guardGroups returns that statement for messages that have been encoded before.
func (r *request) guardGroups(ms []message.Message, rows int64) command {
	const time, origin, topic, id = 0, 1, 2, 4
	arrays, one, edge := &columnArrays{whole: true}, new(row), []byte(r.d.Ledger().Edge())
	for i := range ms {
		_ = one.fill(r.transfer, &ms[i], edge) // it has succeeded before
		arrays.add(&row{time: one.time, origin: one.origin, topic: one.topic, id: one.id})
	}
	all := arrays.commands("")[0].parameters
	return command{
		sql:        r.d.copies.guard,
		parameters: [][]byte{all[time], all[origin], all[topic], all[id], binary.BigEndian.AppendUint64(nil, uint64(rows))},
		types:      []uint32{timeArray, textArray, textArray, textArray, bigintType},
	}
}
