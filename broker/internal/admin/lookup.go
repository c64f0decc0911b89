package admin

import (
	"context"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/internal/consume"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

const (
	// maxUniqueKeyMatches replaces the client's limit in a query by unique key, as in Apache's broker.
	maxUniqueKeyMatches = 32
	// tagIndex is the index type of a query by tag.
	tagIndex = "T"
)

// Lookup serves the requests that find stored messages. It returns only those that the user may read.
type Lookup struct {
	store  *query.Store
	access *access.Control
}

// mayReadRecord returns an error unless the request's user may read a record. It is for requests that name a log
// offset, whose topic access control cannot check in advance.
func mayReadRecord(c *access.Control, conn *remoting.Conn, req *protocol.Command, record []byte) error {
	v, err := message.ViewOf(record)
	if err != nil {
		return err
	}
	return c.MayReadMessage(conn, req, v.Topic(), v.Properties())
}

// ByKey returns the messages with a key, a unique key or a tag (12).
func (l *Lookup) ByKey(ctx context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.QueryMessageRequest) (*protocol.Command, error) {
	q := spool.KeyQuery{
		Topic: h.Topic, Key: h.Key, Begin: h.BeginTimestamp, End: h.EndTimestamp, Max: int(h.MaxNum),
	}
	switch {
	case h.UniqueKey:
		q.Kind, q.Max = spool.UniqueKey, maxUniqueKeyMatches
	case h.IndexType == tagIndex:
		q.Kind = spool.Tag
	}
	var records spool.Records
	defer records.Release()
	state, err := l.store.Find(ctx, q, &records)
	if err != nil {
		return nil, err
	}
	header := &protocol.QueryMessageResponse{IndexLastUpdateTimestamp: state.Time, IndexLastUpdatePhyOffset: state.Offset}
	body := records.AppendTo(nil)
	if err := records.Err(); err != nil {
		return nil, err
	}
	if permit := l.access.Permit(conn, req, ""); permit.Selective(h.Topic) {
		body = permittedRecords(&permit, body)
	}
	if len(body) == 0 {
		return protocol.NewResponse(protocol.QueryNotFound, "can not find message, maybe time range not correct", header, nil), nil
	}
	return protocol.NewResponse(protocol.Success, "", header, consume.RecordsFor(req.Peer(), body)), nil
}

// permittedRecords returns the records that a permit allows.
func permittedRecords(permit *access.Permit, records []byte) (allowed []byte) {
	_ = message.EachRecord(records, func(record []byte) bool { // the spool has checked their framing
		if v, err := message.ViewOf(record); err == nil && permit.MayDeliver(v.Topic(), v.Properties()) == nil {
			allowed = append(allowed, record...)
		}
		return true
	})
	return allowed
}

// ByOffset returns the message at a log offset (33).
func (l *Lookup) ByOffset(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.ViewMessageRequest) (*protocol.Command, error) {
	record, err := query.RecordAt(l.store.Spool, h.Offset)
	if err == nil {
		err = mayReadRecord(l.access, conn, req, record)
	}
	if err != nil {
		return nil, err
	}
	return protocol.NewResponse(protocol.Success, "", nil, consume.RecordsFor(req.Peer(), record)), nil
}
