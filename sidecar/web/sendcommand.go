package web

import (
	"cmp"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/edgecommands"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const defaultCommandWait, maxCommandWait = 30 * time.Second, 10 * time.Minute

// commandWaits are the values of the parameter wait. A reply does not prove a state, and has none.
var commandWaits = map[string]outcome.State{"stored": outcome.Stored, "consumed": outcome.Consumed, "reply": outcome.Unknown}

// A commandResult is the response to a command that was sent.
type commandResult struct {
	// Complete says that each edge that was named has got the command, and has got as far as the request waits for.
	Complete bool          `json:"complete"`
	Commands []sentCommand `json:"commands"`
	Skipped  []skippedEdge `json:"skipped,omitempty"`
}

type sentCommand struct {
	edgecommands.Sent
	Reply       *string `json:"reply,omitempty"`        // if it is UTF-8
	ReplyBase64 []byte  `json:"reply_base64,omitempty"` // if not
}

// A skippedEdge matches, but cannot take the command.
type skippedEdge struct {
	Edge string `json:"edge"`
	Note string `json:"note"`
}

// A commanding is one request that sends a command.
type commanding struct {
	submission
	core    edgecommands.Core
	edges   string // an id, a pattern or outcome.All
	wait    string // a key of commandWaits, or ""
	ttl     time.Duration
	timeout time.Duration
	inbox   *inbox // nil unless it waits for replies

	receivers []outcome.List
	skipped   []skippedEdge
	sent      []edgecommands.Sent // one for each receiver
	stored    totals
}

func (d *Door) postCommand(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	if err := d.ingest.MaySend(c, topic); err != nil { // before the body takes memory
		return err
	}
	s, release := d.o.Sessions.Share(c)
	defer release()
	p := &commanding{submission: submission{Door: d, w: w, r: detach(r), client: c, topic: topic, body: newBody(d.o.Budget)}, core: commandCore(s)}
	defer p.body.release()
	if err := p.read(); err != nil {
		return err
	}
	if p.wait != "" {
		leave, err := d.enterWait(c)
		if err != nil {
			return err
		}
		defer leave()
	}
	broker, err := p.findReceivers()
	if err != nil {
		return err
	}
	if p.wait == "reply" {
		p.inbox = d.openInbox(c, broker, len(p.receivers))
		defer p.inbox.close()
	}
	if err := p.send(); err != nil {
		return err
	}
	p.body.release()
	p.await(r)
	p.respond()
	return nil
}

// read reads the parameters and the body.
func (p *commanding) read() (err error) {
	p.format.key, err = idempotencyKeyOf(p.r.Header)
	if err = cmp.Or(p.readQuery(), err); err != nil {
		return err
	}
	if httpguard.LacksLength(p.r) {
		p.w.Header().Set("Connection", "close") // the body must not be read as the next request
		return errNoLength
	}
	if err := p.body.receive(p.w, p.r, p.o.MaxBody, p.o.MaxMessage); err != nil {
		return err
	}
	if len(p.body.text) == 0 {
		return malformed("a command needs a body")
	}
	return p.checkSize(len(p.body.text))
}

func (p *commanding) readQuery() (err error) {
	q := queryOf(p.r, "ttl", "wait", "timeout")
	p.edges, p.wait = p.r.PathValue("edges"), q.Get("wait")
	p.timeout = q.duration("timeout", defaultCommandWait, time.Millisecond, maxCommandWait)
	if q.Has("ttl") {
		p.ttl, err = outcome.ParseTTL(q.Get("ttl"))
	}
	_, patternErr := path.Match(p.edges, "")
	_, known := commandWaits[p.wait]
	switch {
	case err != nil:
		q.fail("%v", err)
	case patternErr != nil:
		q.fail("%.64q is neither an edge's id, a pattern nor all", p.edges)
	case q.Has("wait") && !known:
		q.fail("wait: want stored, consumed or reply, have %.64q", p.wait)
	case q.Has("timeout") && !known:
		q.fail("timeout limits only wait; to limit the life of the command, give ttl")
	}
	for header := range p.r.Header {
		if parameterOf(header) != "" { // a delay, for one, must not be ignored
			q.fail("the header %s applies only to /v1/topics/TOPIC/messages", header)
		}
	}
	return q.err
}

// findReceivers divides the matching edges, and returns the broker that gets their commands. It fails if none can take one.
func (p *commanding) findReceivers() (broker string, err error) {
	broker, lists, err := p.core.Receivers(p.r.Context(), p.edges)
	if err != nil {
		return "", notFoundOr(err)
	}
	for _, l := range lists {
		if l.Obstacle == "" {
			p.receivers = append(p.receivers, l)
		} else {
			p.skipped = append(p.skipped, skippedEdge{l.Edge, "the edge " + l.Obstacle})
		}
	}
	if len(p.receivers) == 0 {
		return "", withStatus(http.StatusConflict, fmt.Sprintf("nothing was sent: edge %s %s", lists[0].Edge, lists[0].Obstacle))
	}
	return broker, nil
}

// tags returns those of the messages to store: one for all, or else one for each edge. A request has only one reply.
func (p *commanding) tags() (tags []string) {
	if p.edges == outcome.All && p.inbox == nil {
		return []string{outcome.All}
	}
	for _, l := range p.receivers {
		tags = append(tags, l.Edge)
	}
	return tags
}

// send stores the commands, in parts if they are many.
func (p *commanding) send() error {
	ctx, tags, body := p.r.Context(), p.tags(), p.body.text
	perPart := min(len(tags), maxPartRecords, max(maxPartBytes/len(body), 1))
	if err := p.body.stage(ctx, perPart*(len(body)+perMessage)); err != nil {
		return err
	}
	if err := p.inbox.register(ctx); err != nil {
		return err
	}
	common := ingest.Message{Tag: strings.Join(tags, " "), Body: body} // a repeat must go to the same edges
	if p.ttl > 0 {
		common.Properties = []ingest.Property{{Name: outcome.PropertyTTL, Value: p.ttl.String()}}
	}
	p.format.attributes = common
	p.identify(body)
	p.describe(&common, nil, false)
	var stored []ingest.Stored
	for part := range slices.Chunk(tags, perPart) {
		messages := make([]ingest.Message, len(part))
		for i, tag := range part {
			messages[i] = common
			messages[i].Tag, messages[i].Encoded = tag, p.inbox.returnAddress(len(stored)+i, p.timeout)
			p.mark(&messages[i])
		}
		results, err := p.ingest.Put(ctx, p.client, p.topic, messages)
		if err != nil && len(stored) > 0 {
			return &partlyStored{len(stored), len(tags), err}
		} else if err != nil {
			return err
		}
		stored = append(stored, results...)
	}
	p.noteSent(tags, stored)
	return nil
}

func (p *commanding) noteSent(tags []string, stored []ingest.Stored) {
	p.stored.add(stored)
	for i, l := range p.receivers {
		n := min(i, len(stored)-1)
		at := outcome.Place{Broker: stored[n].Broker, Queue: stored[n].QueueID, Offset: stored[n].QueueOffset}
		command := outcome.Command{ID: stored[n].UniqueKey, State: outcome.Waiting, To: tags[n], Place: at}
		if l.Unconfirmed {
			command.Note = "the edge has yet to ask for commands, so it may have no downlink for them"
		}
		p.sent = append(p.sent, edgecommands.Sent{Edge: l.Edge, Command: command})
	}
}

// await waits for what the request has asked for, until its timeout, a stop, or the client of r leaves. A command whose
// state cannot be learned keeps the last one, with a note.
func (p *commanding) await(r *http.Request) {
	ctx, cancel := p.untilStop(r)
	defer cancel()
	wanted, timeout := commandWaits[p.wait], p.timeout
	switch {
	case p.inbox != nil:
		if p.stored.repeats < p.stored.Count { // the replies to an earlier request go to that one
			p.inbox.await(ctx, p.timeout)
		}
		wanted, timeout = outcome.Consumed, 0
	case p.wait == "" && p.stored.repeats == 0:
		return
	case p.wait == "": // a repeat may have got further
		wanted, timeout = outcome.Consumed, 0
	}
	if err := p.core.Await(ctx, p.edges, p.sent, wanted, timeout); err != nil {
		for i := range p.sent {
			if p.sent[i].IsOpen(wanted) {
				p.sent[i].Note = "its present state is not known: " + protocol.AsError(err).Remark
			}
		}
	}
}

func (p *commanding) respond() {
	result := commandResult{Complete: !p.stored.pending && (p.edges == outcome.All || len(p.skipped) == 0), Skipped: p.skipped}
	for i, sent := range p.sent {
		command, reached := sentCommand{Sent: sent}, p.wait == "" || sent.Reached(commandWaits[p.wait])
		if p.inbox != nil {
			reached = p.inbox.addReply(i, &command)
		}
		result.Commands, result.Complete = append(result.Commands, command), result.Complete && reached
	}
	p.stored.pending = !result.Complete
	p.partAtStop(p.w)
	p.stored.respond(p.w, result)
}
