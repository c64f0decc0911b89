package controller

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// A position is the end of a Raft log.
type position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func (p position) before(q position) bool {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index)) < 0
}

// position uses Raft's statistics, which alone have the term, and need no disk.
func (m *member) position() position {
	stats := m.raft.Stats()
	read := func(prefix string) (p position) {
		p.Term, _ = strconv.ParseUint(stats[prefix+"_term"], 10, 64)
		p.Index, _ = strconv.ParseUint(stats[prefix+"_index"], 10, 64)
		return p
	}
	log, snapshot := read("last_log"), read("last_snapshot")
	if log.Index < snapshot.Index {
		return snapshot
	}
	return log
}

// supports reports whether this voter may support a candidate, which may be itself, whose log ends at a position.
// Raft's own rules apply as well.
//
// Raft trusts a voter to remember its votes and entries, which one that was restored from a backup does not. With a
// voter that merely lags, it would elect a leader that lacks committed entries. No voter can tell whether it was
// restored. So from each start until it has heard from a leader, it supports only a log that is as new as those of
// all other voters. It waits for their descriptions for Options.Timeout, as some may be down, and three times as long
// for the newest log to win, as its voter may be unable to.
func (c *Controller) supports(m *member, candidate position) bool {
	<-m.started
	if c.twinAddress() != "" {
		return false
	}
	age, cluster := time.Since(m.since), c.clusterID()
	if m.raft.CommitIndex() > 0 || age >= 3*c.o.Timeout {
		return true
	}
	return !slices.ContainsFunc(c.knownServers(m.configuration()), func(s server) bool {
		switch p := c.monitor.get(c.addressOf(s)); {
		case s.ID == c.o.ID, p.err == nil && p.Cluster != cluster:
			return false
		case p.err != nil || len(p.Servers) == 0:
			return age < c.o.Timeout
		default:
			return candidate.before(p.Log)
		}
	})
}

// twinAddress returns an address of this voter at which another process responds under its id, or "". This process
// is then the copy that the others do not call, and the two must not both vote.
func (c *Controller) twinAddress() string {
	for _, peer := range c.watchedPeers() {
		p := c.monitor.get(peer.Address)
		sameVoter := p.Store == c.self.Store || p.ID == c.o.ID && peer.Address == c.self.Address
		if p.err == nil && sameVoter && p.Instance != c.instance {
			return peer.Address
		}
	}
	return ""
}

// Consumer returns the requests that screen lets through.
func (t *transport) Consumer() <-chan raft.RPC { return t.screened }

// screen denies the votes that this voter must not give, and passes all other requests to Raft, until ctx ends.
func (t *transport) screen() {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			if denial := t.denial(rpc.Command); denial != nil {
				rpc.Respond(denial, nil)
				continue
			}
			select {
			case t.screened <- rpc:
			case <-t.ctx.Done():
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// denial returns the response to a request for a vote that this voter must not give, or else nil.
func (t *transport) denial(request any) any {
	switch r := request.(type) {
	case *raft.RequestPreVoteRequest:
		if !t.supports(position{r.LastLogTerm, r.LastLogIndex}) {
			return &raft.RequestPreVoteResponse{}
		}
	case *raft.RequestVoteRequest:
		if !t.supports(position{r.LastLogTerm, r.LastLogIndex}) {
			return &raft.RequestVoteResponse{}
		}
	}
	return nil
}
