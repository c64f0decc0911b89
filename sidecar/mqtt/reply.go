package mqtt

import (
	"context"
	"strings"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// replyPrefix and a request's return address are the MQTT topic of its reply.
const replyPrefix = "$sluice/reply/"

// reply passes a message to the sender of a request. It is neither stored nor published. A failure is final: MQTT 5
// gets the reason, and MQTT 3 an acknowledgement, because its client would send the reply again for ever.
func (p *publisher) reply(ctx context.Context, a *arrival) {
	token := strings.TrimPrefix(a.Name, replyPrefix)
	content := publication{Payload: a.Payload, User: a.User, ContentType: a.ContentType}
	err := p.door.o.Reply(ctx, p.client, token, ingest.Message{Body: a.Payload, Properties: content.appendStored(nil, p.id, "")})
	if err == nil {
		return
	}
	p.door.rejectedMessages.Add(1)
	p.door.warn("cannot deliver an MQTT client's reply; dropping it", "client", p.id, "err", err)
	if p.version == mqtt5 {
		a.err = reason{codeFailure, err.Error()}
	}
}
