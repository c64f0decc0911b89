package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/observe/version"
)

// hello describes this replica.
func (r *Replica) hello() wire.Hello {
	m, sp := r.meta.get(), r.store.Load().spool
	match := map[string]string{"replication.role": "master or slave"}
	if m.Role == Master { // a slave adopts it, and a master rejects a slave that names another
		match[segmentSetting] = strconv.FormatInt(sp.SegmentBytes(), 10)
	}
	if r.elections != nil {
		match["replication.role"] = string(Auto)
	}
	maps.Copy(match, r.o.Match)
	start, end, _ := sp.Extent()
	var l link
	if s := r.slave.Load(); s != nil {
		_, l, _ = s.view()
	}
	return wire.Hello{
		Group: r.o.Group, Peer: wire.Peer{ID: r.o.ID, Address: r.address}, Store: m.Store, Match: match,
		Master: m.Role == Master, Connected: l.conn != nil, Term: m.Term, LatestTerm: m.LatestTerm, Epochs: m.Epochs,
		Start: start, End: max(start, end), Incomplete: m.Incomplete, Led: m.Led, InSync: slices.Concat(m.InSync, m.Drained),
	}
}

// errSelf means that an address leads to this replica.
var errSelf = errors.New("that is this replica's own address")

// checkIdentity returns an error unless theirs is another replica of the group.
func checkIdentity(ours, theirs *wire.Hello) error {
	switch {
	case ours.Store == theirs.Store && ours.Peer == theirs.Peer:
		return errSelf
	case ours.Group != theirs.Group:
		return needsOperator("replication.group differs: %q at %s and %q at %s", ours.Group, ours.Address, theirs.Group, theirs.Address)
	case ours.ID == theirs.ID:
		return needsOperator("the replicas at %s and %s both have replication.id %d", ours.Address, theirs.Address, ours.ID)
	}
	return nil
}

// checkRelease returns an error if a peer is too old to be this replica's master or slave. Its term still counts.
func checkRelease(theirs *wire.Hello) error {
	if theirs.Revision == 0 {
		return needsOperator("the replica at %s runs a release before %s; upgrade it", theirs.Address, version.OldestPeer)
	}
	return nil
}

// checkSettings returns an error that names a setting on which a slave and its master differ.
func checkSettings(slave, master *wire.Hello) error {
	for _, key := range slices.Sorted(maps.Keys(slave.Match)) {
		if theirs, ok := master.Match[key]; ok && theirs != slave.Match[key] {
			return needsOperator("%s differs: the slave has %q and the master %q", key, slave.Match[key], theirs)
		}
	}
	return nil
}

// An operatorError is a reason why a slave cannot follow that no retry removes.
type operatorError struct{ error }

func needsOperator(format string, args ...any) error {
	return operatorError{fmt.Errorf(format, args...)}
}

// addresses returns the addresses at which other replicas may be, the likeliest master first.
func (r *Replica) addresses() (all []string) {
	r.mu.Lock()
	candidates := []string{r.settings.Master, r.hint.replication}
	r.mu.Unlock()
	if r.o.FollowApache {
		candidates = nil // they are Apache's
	}
	for _, peer := range slices.Backward(r.meta.get().Peers) {
		candidates = append(candidates, peer.Address)
	}
	for _, address := range candidates {
		if address != "" && address != r.address && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// dial connects to a replica and exchanges hellos. The connection outlives ctx.
func (r *Replica) dial(ctx context.Context, address string, ours wire.Hello) (conn *wire.Conn, theirs wire.Hello, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.silenceTimeout())
	defer cancel()
	raw, err := r.o.Network.Dial(ctx, address)
	if err != nil {
		return nil, theirs, err
	}
	err = wire.CloseOnFailure(ctx, raw, func() (err error) {
		if conn, err = r.security.Client(rawsocket.WrapConn(raw)); err != nil {
			return err
		}
		if err := conn.SendHello(ours); err != nil {
			return err
		}
		if theirs, err = conn.ReceiveHello(); err != nil {
			return err
		}
		return checkIdentity(&ours, &theirs)
	})
	if errors.Is(err, wire.ErrSilent) {
		err = fmt.Errorf("%w; if the master is Apache's, set replication.protocol to rocketmq", err)
	}
	if err != nil {
		return nil, theirs, fmt.Errorf("%s: %w", address, err)
	}
	r.observe(&theirs)
	return conn, theirs, nil
}

// probe exchanges hellos with some replicas at once, and returns those of the ones that responded in time.
func (r *Replica) probe(ctx context.Context, addresses []string, timeout time.Duration) (hellos []wire.Hello) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, address := range addresses {
		probes.Go(func() {
			if conn, theirs, err := r.dial(ctx, address, r.hello()); err == nil {
				conn.Close()
				mu.Lock()
				defer mu.Unlock()
				hellos = append(hellos, theirs)
			}
		})
	}
	probes.Wait()
	slices.SortFunc(hellos, func(a, b wire.Hello) int { return cmp.Compare(a.ID, b.ID) })
	return hellos
}

// observe acts on what a peer of the group has said.
func (r *Replica) observe(theirs *wire.Hello) {
	ours := r.hello()
	_, related := wire.SharedEnd(&ours, theirs)
	emptied := r.elections == nil && ours.Master && theirs.LatestTerm <= ours.Term && theirs.Term == ours.Term &&
		ours.End == 0 && !related && len(theirs.Epochs) > 0 && !theirs.Incomplete && len(ours.InSync) == 0
	reason := "another replica has been promoted"
	if emptied {
		reason = "this store is empty, and a peer has the group's data; promote that one"
	}
	r.advanceTerm(theirs.LatestTerm, func(saved *meta) bool { return emptied && saved.Term == ours.Term }, reason, theirs)
}

// advanceTerm records that a term has begun. A master of an earlier term steps down, as does one for which
// resign returns true, and a slave leaves such a master. source is the peer that said so, or nil.
func (r *Replica) advanceTerm(term int64, resign func(*meta) bool, reason string, source *wire.Hello) {
	deposed := func(saved *meta) bool {
		return saved.Role == Master && (term > saved.Term || resign != nil && resign(saved))
	}
	m := r.master.Load()
	if saved := r.meta.get(); m != nil && deposed(&saved) {
		m.depose()
	}
	err := r.meta.update(func(saved *meta) {
		saved.LatestTerm = max(saved.LatestTerm, term)
		wasDeposed := deposed(saved)
		if wasDeposed {
			r.log.Warn("stepping down as master: "+reason, "term", saved.Term, "latest_term", saved.LatestTerm)
			saved.Role = Slave
		}
		if source != nil && (wasDeposed || source.Master && saved.Role == Slave) {
			saved.addPeer(source.Peer)
		}
	})
	if err != nil {
		r.log.Error("cannot save the group's term", "err", err)
	}
	// A master that began meanwhile has either read the new role, or is found here.
	if later := r.master.Load(); later != nil && later != m && r.meta.get().Role != Master {
		later.depose()
	}
	if s := r.slave.Load(); s != nil {
		s.leaveOlderMaster(term)
	}
}
