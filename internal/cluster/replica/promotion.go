package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// surveyInterval is the pause between two questions to a slave that still has a master.
const surveyInterval = 100 * time.Millisecond

// survey returns the hellos of the peers that respond. Unless a promotion is forced, it gives the other
// slaves time to notice that the master is gone; only then have their logs stopped growing.
func (r *Replica) survey(ctx context.Context, force bool) []wire.Hello {
	deadline := time.Now().Add(2 * r.silenceTimeout())
	peers := r.probe(ctx, r.addresses(), r.silenceTimeout())
	if force || slices.ContainsFunc(peers, isMaster) {
		return peers
	}
	for i := range peers {
		for peers[i].Connected && time.Now().Before(deadline) && wake.Sleep(ctx, surveyInterval) {
			if again := r.probe(ctx, []string{peers[i].Address}, r.silenceTimeout()); len(again) > 0 {
				peers[i] = again[0]
			}
		}
	}
	return peers
}

func isMaster(h wire.Hello) bool { return h.Master }

// promotable reports whether this slave had everything committed at its last contact with the master.
func (r *Replica) promotable() bool { return r.meta.get().Promotable && !r.delisted.Load() }

// checkPromotion returns an error if promoting this slave could lose committed messages or leave two
// masters, given the peers that responded.
// The check has a limit with min_in_sync 1. A slave that was frozen or cut off while its master continued alone does not
// know that it is behind, so it can pass if that master does not respond.
func (r *Replica) checkPromotion(peers []wire.Hello, force bool) error {
	ours, saved := r.hello(), r.meta.get()
	switch {
	case saved.Incomplete:
		return errors.New("this slave has only a part of its master's store and cannot be promoted")
	case force:
		return nil
	}
	r.proveState()
	if risk := r.promotionRisk(&ours, saved.Peers, peers); risk != "" {
		return fmt.Errorf("%s; 'sluice replica promote --force' promotes this replica anyway", risk)
	}
	return nil
}

// promotionRisk says why this slave may lack committed messages, or returns "". Of the peers that were
// asked, peers have responded.
func (r *Replica) promotionRisk(ours *wire.Hello, asked []wire.Peer, peers []wire.Hello) string {
	if i := slices.IndexFunc(peers, isMaster); i >= 0 {
		return fmt.Sprintf("the master at %s is running and has not handed over", peers[i].Address)
	}
	if ours.LatestTerm > ours.Term {
		return "another replica was promoted later and may have newer messages"
	}
	if lacks := r.unfetchable(); lacks != "" {
		return "this replica has lost " + lacks + ", which a peer may have"
	}
	promotable, risk := r.promotable(), ""
	switch {
	case promotable: // fewer replicas than this cannot have committed without one of the others
		risk = silenceRisk(ours, asked, peers, max(2, r.currentSettings().MinInSync))
	case ours.Led: // any slave may have been promoted since
		risk = silenceRisk(ours, asked, peers, 1)
	default:
		risk = "this slave was not in sync at its last contact with the master, and may lack acknowledged messages"
	}
	for _, peer := range peers {
		shared, related := wire.SharedEnd(ours, &peer)
		switch {
		case peer.Term != ours.Term || peer.Incomplete:
		case !related && ours.End > 0:
		case related && peer.Led && slices.Contains(peer.InSync, ours.ID) && (promotable || shared >= peer.End):
			return "" // the last master knows what it committed
		case shared < peer.End:
			risk = fmt.Sprintf("the replica at %s has more of the log, up to offset %d instead of %d; promote that one", peer.Address, peer.End, shared)
		case related && peer.Led && !ours.Led:
			risk = fmt.Sprintf("the last master, at %s, continued without this slave and may have newer topics, users or offsets; promote that one", peer.Address)
		case peer.Connected && risk == "":
			risk = fmt.Sprintf("the replica at %s still follows a master that this slave cannot reach", peer.Address)
		}
	}
	return risk
}

// silenceRisk names the peers that have not responded, if they and the peers that have lost their copy are
// enough to have committed messages. Otherwise it returns "".
func silenceRisk(ours *wire.Hello, asked []wire.Peer, peers []wire.Hello, enough int) string {
	var silent []string
	lost := 0
	for _, known := range asked {
		if i := slices.IndexFunc(peers, func(h wire.Hello) bool { return h.ID == known.ID }); i < 0 {
			silent = append(silent, known.Address)
		} else if _, related := wire.SharedEnd(ours, &peers[i]); !related || peers[i].Incomplete {
			lost++
		}
	}
	if len(silent) == 0 || len(silent)+lost < enough {
		return ""
	}
	return "no response from " + strings.Join(silent, " and ") + ", which may have newer messages"
}
