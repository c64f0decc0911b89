package access

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// configurationUser is the user of the changes that access.admin and access.inner make.
const configurationUser = "(configuration)"

// Record writes a change that has been made to the process's log, at any level, and to the audit log. It sets the
// time, and waits briefly for the entry's save. The entry must have no secret.
func (c *Control) Record(e fleet.AuditEntry) {
	e.Time = c.o.Now().UTC()
	e.Clip()
	fleet.Audit(c.o.Logger).Info(e.Action, "user", e.User, "from", e.From, "object", e.Object, "detail", e.Detail)
	if log := c.audit.Load(); log != nil {
		log.add(e)
	}
}

// RecordRequest is Record for a change that the sender of an admitted request has made.
func (c *Control) RecordRequest(conn *remoting.Conn, req *protocol.Command, action, object, detail string) {
	name, _ := req.Fields.Get(signature.AccessKey)
	user := string(name)
	if user != "" && c.now.Load().servesUnsigned(conn) {
		user = fmt.Sprintf("%.255s (unverified)", user)
	}
	c.Record(fleet.AuditEntry{User: user, From: conn.RemoteAddr().Addr().String(), Action: action, Object: object, Detail: detail})
}

// listAudit serves protocol.ListAudit.
func (c *Control) listAudit(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	log := c.audit.Load()
	if log == nil {
		return nil, errReadOnly
	}
	body, err := json.Marshal(log.text())
	return protocol.NewResponse(protocol.Success, "", nil, body), err
}

// userChanges describes how a user and its rules have changed, without its passwords. Either version may be nil.
func userChanges(old, next *user) string {
	before, after := old.facts(), next.facts()
	var changes []string
	if old != nil && next != nil && old.password != next.password {
		changes = append(changes, "new password")
	}
	for _, fact := range without(after, before) {
		changes = append(changes, "+"+fact)
	}
	for _, fact := range without(before, after) {
		changes = append(changes, "-"+fact)
	}
	return strings.Join(changes, "; ")
}

// facts returns what decides a user's rights, one text for each flag and rule. It accepts a nil user.
func (u *user) facts() (facts []string) {
	if u == nil {
		return nil
	}
	if u.super {
		facts = append(facts, "super")
	}
	if u.disabled {
		facts = append(facts, "disabled")
	}
	if u.oldPassword != "" {
		facts = append(facts, "second password")
	}
	for _, policy := range u.rules.policies("") {
		for _, e := range policy.Entries {
			fact := fmt.Sprintf("%s %s on %s", e.Decision, strings.Join(e.Actions, ","), e.Resource)
			if len(e.SourceIPs) > 0 {
				fact += " from " + strings.Join(e.SourceIPs, ",")
			}
			if policy.PolicyType == "Default" {
				fact += " by default"
			}
			facts = append(facts, fact)
		}
	}
	return facts
}

// without returns the texts that others lacks, in their order.
func without(texts, others []string) (rest []string) {
	known := make(map[string]bool, len(others))
	for _, text := range others {
		known[text] = true
	}
	for _, text := range texts {
		if !known[text] {
			rest = append(rest, text)
		}
	}
	return rest
}

// rightsChange describes the rights of an edge after a join or an admission, and the earlier ones if they differ.
func (a fleetAccess) rightsChange(edge string, before *fleet.Rights) string {
	describe := func(r *fleet.Rights) string {
		return fmt.Sprintf("send %s, consume %s", r.Send, r.Receive)
	}
	after := a.rightsOf(edge)
	switch {
	case after == nil: // the master has stepped down since
		return ""
	case before == nil:
		return describe(after)
	case describe(before) == describe(after):
		return "keeps " + describe(after)
	}
	return describe(after) + "; before: " + describe(before)
}

// updateTerms describes what an update or a token sets, each part after a comma.
func updateTerms(u *enroll.Update) (text string) {
	keeps := cmp.Or(u.Keeps, new(enroll.Keeps))
	if u.Send != nil && !keeps.Send {
		text += fmt.Sprintf(", send %s", u.Send)
	}
	if u.Receive != nil && !keeps.Receive {
		text += fmt.Sprintf(", consume %s", u.Receive)
	}
	if u.Rate != nil {
		text += fmt.Sprintf(", rate %d B/s", *u.Rate)
	}
	return text
}

// tokenTerms describes the token of a preview.
func tokenTerms(u *enroll.Update) string {
	id, expires := "id "+u.Edges[0], time.Unix(u.Token.Expires, 0).UTC().Format(time.RFC3339)
	if u.Edges[0] == enroll.AnyEdge {
		id = "any free id"
	}
	return fmt.Sprintf("%s, uses %d, expires %s%s", id, u.Token.Uses, expires, updateTerms(u))
}
