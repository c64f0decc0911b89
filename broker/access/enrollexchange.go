package access

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// brokerGroupRow begins the name of the row that stands for a broker group.
const brokerGroupRow = "group:"

// A sharedTable is the table of enrollments of a Control, as gateways exchange it.
type sharedTable struct{ *Control }

// NewGatewayTable returns an empty table of enrollments that exists only in memory.
func NewGatewayTable() enroll.Table {
	c := newControl(Options{})
	c.useEdges(readOnlyEdges(nil))
	return sharedTable{c}
}

// exchange serves protocol.ExchangeEnrollments.
func (t sharedTable) exchange(ctx context.Context, conn *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
	if !t.maySeeKeys(conn, cmd) {
		return nil, protocol.Errorf(protocol.NoPermission, "only a super user may exchange enrollments; check access.admin and access.inner on the gateway's node")
	}
	var req enroll.Exchange
	if err := json.Unmarshal(cmd.Body, &req); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if err := t.Merge(req.Rows); err != nil {
		return nil, err
	}
	if changed := t.digest.changes(); req.Watch != nil && *req.Watch == t.Digest().Sum() {
		wake.SleepOr(ctx, enroll.WatchTime, changed)
	}
	body, err := json.Marshal(enroll.Exchanged{Digest: t.Digest(), Rows: t.Rows(req.Buckets)})
	return protocol.NewResponse(protocol.Success, "", nil, body), err
}

func (t sharedTable) Digest() enroll.Digest { return t.digest.of(t.edges.Load().View()) }

func (t sharedTable) Rows(buckets []int) json.RawMessage {
	if len(buckets) == 0 {
		return nil
	}
	rows := edgeChanges{}
	for name, row := range t.edges.Load().View().All() {
		if slices.Contains(buckets, bucketOf(name)) {
			rows[name] = row
		}
	}
	if len(rows) == 0 { // a request without rows needs no writable table
		return nil
	}
	text, _ := json.Marshal(rows) // what the table can save cannot fail
	return text
}

func (t sharedTable) Merge(text json.RawMessage) error {
	if len(text) == 0 {
		return nil
	}
	var rows edgeChanges
	if err := json.Unmarshal(text, &rows); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "invalid enrollments: %v", err)
	}
	t.configuring.RLock()
	defer t.configuring.RUnlock()
	table := t.edges.Load()
	if table.readOnly { // a slave serves edges too, and its master may be away
		t.mergeInMemory(rows)
		return nil
	}
	err := table.Change(func(now *edgeView) (edgeChanges, error) { return mergeChanges(now, rows), nil })
	for edge := range rows {
		t.disconnect(edge)
	}
	return err
}

// mergeInMemory leaves a read-only table. On a server, the caller holds configuring, which may be shared.
func (t sharedTable) mergeInMemory(rows edgeChanges) {
	t.merging.Lock()
	defer t.merging.Unlock()
	table := t.edges.Load()
	change := mergeChanges(table.View(), rows)
	switch {
	case !table.readOnly:
		t.useEdges(&edgeTable{table.With(change), true})
	case len(change) > 0:
		t.edges.Store(&edgeTable{table.With(change), true})
		t.digest.notify()
		for edge := range change {
			t.disconnect(edge)
		}
	}
}

// mergeChanges returns what the rows of another copy change in a table.
func mergeChanges(now *edgeView, rows edgeChanges) edgeChanges {
	change := edgeChanges{}
	for name, row := range rows {
		old := now.Get(name)
		if row == nil || reflect.DeepEqual(old, row) {
			continue
		}
		merged := mergeRows(old, row)
		revokeReplaced(merged.Hosts)
		merged.keepTopics()
		if !sameRow(old, merged) {
			change[name] = merged
		}
	}
	return change
}

// revokeReplaced completes a join at a master that did not know the id's earlier hosts. The latest join is first. A
// host of another authority may belong to another cluster with the same name servers.
func revokeReplaced(hosts []enrollment) {
	for i, host := range hosts {
		replaces := func(e enrollment) bool {
			return e.Token == unknownHosts || !e.Revoked && e.Token != host.Token && e.Authority == host.Authority
		}
		hosts[i].Revoked = host.Revoked || slices.ContainsFunc(hosts[:i], replaces)
	}
}

func (t sharedTable) Groups() (groups []string) {
	for name, row := range t.edges.Load().View().All() {
		if group, ok := strings.CutPrefix(name, brokerGroupRow); ok && !row.Gone {
			groups = append(groups, group)
		}
	}
	return groups
}

func (t sharedTable) SetGroup(group string, gone bool) {
	name := brokerGroupRow + group
	t.mergeInMemory(edgeChanges{name: stamped(t.edges.Load().View().Get(name), &edgeRow{Gone: gone}, 0)})
}
