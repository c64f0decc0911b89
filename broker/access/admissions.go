package access

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/remoting"
)

// admittedKey returns the name of the row that has the admission of a key, given its short fingerprint.
func admittedKey(fingerprint string) string { return "key:" + fingerprint }

// admissions serves protocol.AdmitEdge at a master.
type admissions struct {
	control *Control
	list    *fleet.Table
}

// AdmissionRoutes are the requests that list the hosts which the core refuses, and that let them in. From now on,
// joins are reported to the list too.
func (c *Control) AdmissionRoutes(list *fleet.Table) remoting.Table {
	if list != nil { // else the caller wants only the codes
		c.edgeList.Store(list)
	}
	return remoting.Table{protocol.AdmitEdge: {Handler: admissions{c, list}.serve, Limit: 4096}}
}

func (a admissions) serve(ctx context.Context, conn *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
	var req enroll.AdmissionRequest
	err := json.Unmarshal(cmd.Body, &req)
	if err == nil && req.Applicant != nil {
		req.Fingerprint, err = req.Applicant.Key.Short(), cargo.CheckEdge(req.Applicant.Identity.Edge)
	}
	if err == nil && req.Admit != nil {
		err = cargo.CheckEdge(req.Admit.Edge)
	}
	switch {
	case err != nil:
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	case req.Edge != "":
		standing, err := a.standingOf(ctx, req.Edge)
		if err != nil {
			return nil, err
		}
		return protocol.NewJSONResponse(nil, standing)
	case req.Applicant != nil && req.Admit != nil:
		edge, table := req.Admit.Edge, fleetAccess{a.control}
		before := table.rightsOf(edge)
		changed, err := table.tryChangeEdge(edge, func(now *edgeView) (edgeChanges, error) { return admit(now, &req) })
		if err != nil {
			return nil, err
		}
		if changed {
			table.RecordRequest(conn, cmd, "edge admitted", edge, "key "+req.Fingerprint+"; "+table.rightsChange(edge, before))
		}
	}
	now := a.control.edges.Load().View()
	admitted := admissionOf(now, req.Fingerprint)
	switch applicant := req.Applicant; {
	case applicant == nil:
	case admitted != nil:
		a.list.Accept(applicant.Key, admitted.Edge)
	case applicant.Refusal.Reason == "" && !applicant.Retired:
		a.list.Accept(applicant.Key, applicant.Identity.Edge)
	default:
		a.list.Refuse(withCause(now.Get(applicant.Identity.Edge), *applicant))
	}
	return protocol.NewJSONResponse(nil, &enroll.Standing{Applicant: a.list.Applicant(req.Fingerprint), Admitted: admitted})
}

func (a admissions) standingOf(ctx context.Context, edge string) (s *enroll.Standing, err error) {
	s = &enroll.Standing{Joined: a.control.o.Now().UnixMilli()}
	for _, host := range a.control.edges.Load().View().Get(edge).hosts() {
		s.Taken, s.Held, s.Joined = true, s.Held || !host.Revoked, max(s.Joined, host.Joined+1)
	}
	conns := &a.control.edgeConns
	s.Live, err = conns.probe(ctx, edge, conns.matching(edge, func(*enroll.Identity) bool { return true }), false)
	return s, err
}

// admissionOf returns the identity with which a key has been admitted, unless that counts no longer.
func admissionOf(now *edgeView, fingerprint string) *enroll.Identity {
	id := now.Get(admittedKey(fingerprint)).withoutHosts().Admitted
	if id == nil || !counts(now.Get(id.Edge).verify(id)) {
		return nil
	}
	return id
}

// admit returns the change that an admission makes. It is a join with a token for the id, which only this key has.
func admit(now *edgeView, req *enroll.AdmissionRequest) (edgeChanges, error) {
	req.Admit.Keeps = req.Applicant.Identity.Keeps
	if !req.Applicant.Joining { // only a token changes the rights of an id
		req.Admit.Keeps = enroll.Keeps{Send: true, Receive: true}
	}
	change, err := record(now, &enroll.Request{Identity: *req.Admit, Uses: 1, Named: true})
	if len(change) == 0 {
		return nil, err
	}
	inheritUpdates(change[req.Admit.Edge], now, req)
	if req.Applicant.Cause == enroll.CauseReturned {
		change[req.Admit.Edge].find(req.Admit).Place.Swap.Hidden = req.Applicant.Identity.Edge
	}
	change[admittedKey(req.Fingerprint)] = &edgeRow{Admitted: req.Admit}
	return change, nil
}

// withRescues returns a revocation, followed by those of the disks that forward under its edge's id.
func withRescues(now *edgeView, r enroll.Revocation) []enroll.Revocation {
	all := []enroll.Revocation{r}
	for _, row := range now.All() {
		if id := row.withoutHosts().Admitted; id != nil && id.Rescues != "" && id.Rescues == r.Edge {
			all = append(all, enroll.Revocation{Edge: id.Edge})
		}
	}
	return all
}

// withCause sets the cause of an applicant. An edge chooses the text in its appeal, so that is replaced.
func withCause(row *edgeRow, a enroll.Applicant) enroll.Applicant {
	id := &a.Identity
	switch verdict := enroll.ReasonOf(row.verify(id)); {
	case a.Joining && row.hasReplaced(a.Former, id.Token), !a.Joining && verdict == enroll.EdgeRevoked && row.hasReplaced(id.Enrollment, id.Token):
		a.Cause, a.Refusal.Detail = enroll.CauseReplaced, "another host has replaced it"
		if a.Mark != "" && slices.ContainsFunc(row.hosts(), func(e enrollment) bool { return !e.Revoked && e.Place.Mark == a.Mark }) {
			a.Cause, a.Refusal.Detail = enroll.CauseReturned, "its data disk is back, and another store has taken its id meanwhile"
		}
	case a.Joining:
		a.Cause = enroll.CauseToken
	case a.Retired && verdict != enroll.EdgeRevoked:
		a.Cause, a.Refusal.Detail = enroll.CauseOutdated, "its certificate is from a retired authority, as that of an old backup or a forged one"
	case verdict == enroll.Cloned, verdict == enroll.EdgeRevoked && row.isHeldBy(id.Enrollment):
		a.Cause, a.Refusal.Detail = enroll.CauseOutdated, "its key is outdated, as that of an old backup"
	case verdict == enroll.EdgeRevoked || a.Refusal.Reason == enroll.EdgeRevoked:
		a.Cause, a.Refusal.Detail = enroll.CauseRevoked, "it has been revoked"
	default:
		a.Cause, a.Refusal.Detail = enroll.CauseClone, "it is a clone of a connected edge; if it is the original, add --id "+id.Edge
	}
	a.Former, a.Refusal.Reason = "", "" // the host has chosen their sizes
	return a
}

// hasReplaced reports whether an enrollment, which may be "", has lost the id to a host of another token than this.
func (r *edgeRow) hasReplaced(enrollmentID, token string) bool {
	return enrollmentID != "" && !r.isHeldBy(enrollmentID) && slices.ContainsFunc(r.hosts(), func(e enrollment) bool { return !e.Revoked && e.Token != token })
}

func (r *edgeRow) isHeldBy(enrollmentID string) bool {
	return slices.ContainsFunc(r.hosts(), func(e enrollment) bool { return !e.Revoked && e.ID == enrollmentID })
}
