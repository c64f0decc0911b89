package access

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// denialShown is longer than the pause after which a sidecar repeats a denied request.
	denialShown = 5 * time.Minute
	// maxWanted bounds the denied topics that are remembered for an edge.
	maxWanted = 16
)

// denials are what an edge has recently asked for in vain. The zero value is ready.
type denials struct {
	mu            sync.Mutex
	at, loggedAt  time.Time
	last          *fleet.Denial
	send, receive []string
}

// current returns the denial for the list of edges, or nil.
func (d *denials) current() *fleet.Denial {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.at) > denialShown {
		return nil
	}
	return d.last
}

func (d *denials) note(what, fix string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at, d.last = time.Now(), &fleet.Denial{What: what, Fix: fix}
}

func (a fleetAccess) ForgetDenial(edge string) {
	if r := a.roles.latest(edge); r != nil {
		r.denials.mu.Lock()
		defer r.denials.mu.Unlock()
		r.denials.at = time.Time{}
	}
}

// want adds denied topics, and returns all recent ones.
func (d *denials) want(send, receive []string) (allSend, allReceive []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.at) > denialShown || len(d.send)+len(d.receive) > maxWanted {
		d.send, d.receive = nil, nil
	}
	d.at, d.send, d.receive = time.Now(), union(d.send, send), union(d.receive, receive)
	return d.send, d.receive
}

// withTopics returns a copy of a list that has more topics, each once and without its exclusion.
func withTopics(topics, more []string) []string {
	topics = slices.DeleteFunc(slices.Clone(topics), func(text string) bool {
		return slices.Contains(more, strings.TrimPrefix(text, enroll.Except))
	})
	return append(topics, more...)
}

// denyTopic returns the remedy for a denied topic, and lists the denial unless it is that of a look-up.
func (r *edgeRole) denyTopic(topic string, actions rights.Actions) string {
	if message.ValidateTopic(topic) != nil { // an operator will paste the name into a shell
		return "that is not a valid topic"
	}
	var send, receive []string
	switch wanted := []string{topic}; {
	case actions == rights.Pub:
		send, receive = r.denials.want(wanted, nil)
	case actions&(rights.Pub|rights.Sub) == rights.Sub:
		send, receive = r.denials.want(nil, wanted)
	default:
		return "to let it send, run at the core: " + r.updateCommand(wanted, nil) + "; to let it receive: " + r.updateCommand(nil, wanted)
	}
	command := r.updateCommand(send, receive)
	advice := "To allow that, run: "
	if slices.ContainsFunc(send, func(topic string) bool { return r.isReserved(topic) || r.maySend(topic) }) { // see MayCommand
		advice = "It sends commands, or to a system topic, so correct its producer or route. To let it command other edges, run: "
	}
	r.denials.note("topic "+strings.Join(slices.Concat(send, receive), ", "), advice+command)
	return "to allow that, run at the core: " + command
}

// denyGroup lists the denial of a group, and returns the remedy.
func (r *edgeRole) denyGroup(group string) string {
	hint := "its downlinks must have their default groups, and none that begins like a longer edge id's; remove 'group', or rename the downlink"
	if owner := r.control.groupOwner(group, r.edge); owner != "" && len(owner) < len(r.edge) && strings.HasPrefix(group, groupPrefix+r.edge+"-") {
		hint = "edge " + owner + " has used the group first; rename a downlink, or take the group from that edge: sluice edge forget " + owner
	}
	r.denials.note(fmt.Sprintf("group %.255q", group), "Denied because "+hint)
	return hint
}

// updateCommand returns the command that adds topics to the edge's.
func (r *edgeRole) updateCommand(send, receive []string) string {
	command := "sluice edge update " + r.edge
	if len(send) > 0 {
		command += enroll.TopicsFlag("send", r.edge, withTopics(r.send, send))
	}
	if len(receive) > 0 {
		command += enroll.TopicsFlag("consume", r.edge, withTopics(r.receive, receive))
	}
	return command
}

// checkTags lists a pull that asks for a tag which is, or has become, the address of another edge.
func (r *edgeRole) checkTags(req *protocol.Command) {
	topic, _ := req.Fields.Get("topic")
	subscription, _ := req.Fields.Get("subscription")
	for tag := range bytes.SplitSeq(subscription, []byte("||")) {
		tag = bytes.TrimSpace(tag)
		if r.control.isForAnother(r.edge, topic, tag) {
			r.denials.note("the tag "+string(tag)+", which is another edge's id", "Use a tag that is no edge's id, in its downlink and in the commands.")
		}
	}
}

// denyEdge counts a denial on the connection of an enrolled edge, and logs one an hour. A sidecar repeats a denied
// request until an operator acts, and has the cause in its own status.
func (c *Control) denyEdge(conn *remoting.Conn, code protocol.RequestCode, err *protocol.Error) {
	countDenial(conn)
	r := c.roleOf(EdgeOf(conn))
	r.denials.mu.Lock()
	defer r.denials.mu.Unlock()
	if time.Since(r.denials.loggedAt) >= time.Hour && c.pace.Allow() {
		r.denials.loggedAt = time.Now()
		c.o.Logger.Warn("request of an edge denied; logging one an hour", "edge", r.edge, "code", code, "from", conn.RemoteAddr().Addr(), "reason", err.Remark)
	}
}
