package consume

import (
	"fmt"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// toolsGroup is the built-in group whose settings apply to a read without a group.
var toolsGroup = []byte("TOOLS_CONSUMER")

// adaptRead turns a protocol.ReadMessages into a pull, and reports whether it has no group. It leaves other requests alone.
func (s *pullStream) adaptRead(req *protocol.Command, p *pull) (groupless bool) {
	if req.RequestCode() != protocol.ReadMessages {
		return false
	}
	h := &s.header
	h.SysFlag &^= protocol.PullCommitOffset
	_, p.measureOnly = req.Fields.Get(protocol.FieldMeasure)
	if groupless = len(h.ConsumerGroup) == 0; groupless {
		h.ConsumerGroup = toolsGroup
	}
	return groupless
}

// appendMeasure appends the response that has the size of records. The reader stays at its position.
func appendMeasure(dst []byte, q *pull, records *spool.Records, result spool.ReadResult) []byte {
	result.Next = q.offset
	f := beginPullResponse(dst, q, int32(protocol.Success), "FOUND", result)
	f.Plain(protocol.FieldMeasure, fmt.Appendf(nil, "%d/%d", records.Len(), records.Bytes()))
	return f.End(f.BeginBody())
}
