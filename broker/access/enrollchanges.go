package access

import (
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// record returns the change that a request makes, or a refusal.
func record(now *edgeView, req *enroll.Request) (edgeChanges, error) {
	id := &req.Identity
	row := now.Get(id.Edge)
	known := row.find(id)
	var verdict error
	switch {
	case known == nil && req.Uses > 0:
		verdict = mayJoin(now, req)
	case req.Uses > 0 && tokenUses(now, id.Token) > req.Uses: // it has lost a race at another master
		verdict = enroll.JoinDenied.Refusef("the token is used up (uses: %d)", req.Uses)
	case req.Replaces != "" && (known == nil || known.Key != id.Key): // else the request is a repetition
		previous := *id
		previous.Generation, previous.Key = id.Generation-1, req.Replaces
		verdict = row.verify(&previous)
	default:
		verdict = row.verify(id)
	}
	if !counts(verdict) {
		return nil, verdict
	}
	next := enrollment{ID: id.Enrollment, Token: id.Token, Joined: id.Joined, Generation: id.Generation, Key: id.Key, Authority: id.Authority}
	next.Receive, next.Keeps = strings.Join(id.Receive, " "), id.Keeps
	if known != nil { // a gateway of an earlier release drops it from the certificates that it renews
		next.Keeps = known.Keeps
	}
	if known == nil || !known.reserves() {
		next.Send = strings.Join(id.Send, " ")
	}
	if known != nil && known.Generation > id.Generation {
		next.Generation, next.Key = known.Generation, known.Key
	}
	next.Shared = id.Run != "" || known != nil && known.Shared
	next.Stamp, next.Place = row.versionOf(next).Stamp, row.versionOf(next).Place
	if known != nil && *known == next {
		return nil, nil
	}
	hosts := []enrollment{next}
	for _, e := range row.hosts() {
		if known == nil || e != *known {
			e.Revoked = e.Revoked || e.Token != id.Token // only the hosts of one token share an id
			hosts = append(hosts, e)
		}
	}
	changed := row.withoutHosts()
	changed.Hosts = hosts
	if !slices.ContainsFunc(row.hosts(), func(e enrollment) bool { return e.Token == id.Token }) {
		changed.applyToken(id.Keeps)
	}
	return edgeChanges{id.Edge: &changed}, nil
}

// mayJoin returns why a token does not admit another host.
func mayJoin(now *edgeView, req *enroll.Request) error {
	id, used := &req.Identity, tokenUses(now, req.Identity.Token)
	hosts := now.Get(id.Edge).hosts()
	switch {
	case now.Get(revokedToken(id.Token)) != nil:
		return enroll.JoinDenied.Refusef("the token has been revoked")
	case req.Expired:
		return enroll.JoinDenied.Refusef("the token has expired")
	case used >= req.Uses:
		return enroll.JoinDenied.Refusef("the token is used up (uses: %d)", req.Uses)
	case len(hosts) > 0 && !req.Named:
		return enroll.JoinDenied.Refusef("the edge id %s is taken", id.Edge)
	case now.Get(id.Edge).hasReplaced(req.Former, id.Token):
		return enroll.JoinDenied.Refusef("another host has replaced this one as edge %s, and would be replaced by this join", id.Edge)
	case slices.ContainsFunc(hosts, func(e enrollment) bool { return e.Token == id.Token && e.Revoked }):
		return enroll.JoinDenied.Refusef("edge %s has been revoked since the token was made", id.Edge)
	}
	return nil
}

func tokenUses(now *edgeView, token string) (used int) {
	for _, row := range now.All() {
		for _, e := range row.hosts() {
			if e.Token == token {
				used++
			}
		}
	}
	return used
}

// unknownHosts is the Token of a revoked enrollment that stands for all earlier ones.
const unknownHosts = "unknown"

// revoke returns the change that a revocation makes, which is none for an unknown edge.
func revoke(now *edgeView, r enroll.Revocation) edgeChanges {
	if r.Token != "" {
		return edgeChanges{revokedToken(r.Token): {}}
	}
	hosts := slices.Clone(now.Get(r.Edge).hosts())
	unknown := enrollment{ID: strconv.FormatInt(r.Before, 10), Token: unknownHosts, Joined: r.Before}
	if r.Before > 0 && !slices.ContainsFunc(hosts, unknown.sameHost) {
		hosts = append(hosts, unknown)
	}
	if len(hosts) == 0 {
		return nil
	}
	for i := range hosts {
		hosts[i].Revoked = true
	}
	row := now.Get(r.Edge).withoutHosts()
	row.Hosts = hosts
	return edgeChanges{r.Edge: &row}
}
