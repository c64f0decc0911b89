package web

import (
	"net/http"
	"net/url"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/commands/replyto"
)

// replyPath returns the path to which a program posts its reply to a message, or "" if that is not a fetched request.
func replyPath(m *message.Message) string {
	token := replyto.TokenOf(m.Properties)
	to, err := replyto.Parse(token)
	if err != nil {
		return ""
	}
	return "/v1/topics/" + url.PathEscape(to.Topic) + "/replies/" + token
}

// postReply passes the body to the sender of a request, and responds when that has it.
func (d *Door) postReply(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	if err := d.ingest.MayRead(c, topic); err != nil { // before the body takes memory
		return err
	}
	r = detach(r)
	f, err := formatOf(r)
	if err != nil {
		return err
	}
	if httpguard.LacksLength(r) && mayHaveBody(r) {
		w.Header().Set("Connection", "close") // the body must not be read as the next request
		return errNoLength
	}
	b, limit := newBody(d.o.Budget), min(d.o.MaxBody, int64(d.o.MaxMessage))
	defer b.release()
	if err := b.receive(w, r, limit, int(limit)); err != nil {
		return err
	}
	reply := f.attributes
	reply.Body = b.text
	err = d.ingest.Reply(r.Context(), c, r.PathValue("token"), reply)
	switch {
	case err == nil:
		bePatient(w)
		w.WriteHeader(http.StatusNoContent)
	case protocol.AsError(err).Code == protocol.SystemError: // the requester has left, which is no fault of the client
		answer(w, http.StatusGone, problem(protocol.AsError(err)))
	default:
		return err
	}
	return nil
}
