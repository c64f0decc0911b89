package uploads

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

// askTimeout is how long an upstream has to show that it is a Sluice host.
const askTimeout = 10 * time.Second

// checkTopic returns an error unless all pieces of a file would reach only Sluice hosts and directories, unchanged and in order.
func (t *Table) checkTopic(ctx context.Context, topic string) error {
	router := t.o.Router
	policy := router.Streams.Policy(topic)
	key := lossyStreamKey(policy)
	if key != "" {
		return unfit(topic, "its stream %s has %s, which can drop or reorder pieces; change that, or give the topic a stream of its own", policy.Name, key)
	}
	routes := router.Lanes.Readers(topic)
	if len(routes) == 0 {
		return unfit(topic, "no route forwards it; add one to a Sluice host or a directory")
	}
	for _, name := range routes {
		rule, ok := router.Settings().LaneRule(name, topic)
		if !ok {
			return unfit(topic, "no route to upstream %s names it", name)
		}
		key = lossyRouteKey(&rule)
		if key != "" {
			return unfit(topic, "its route to upstream %s has the key %s, which can drop or change pieces; remove that, or give the topic a route of its own", name, key)
		}
		course, _ := router.Lanes.Course(name, topic)
		for _, target := range course.Upstreams {
			err := t.checkUpstream(ctx, target, topic, course.Topic)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func unfit(topic, format string, args ...any) error {
	return protocol.Errorf(protocol.InvalidParameter, "topic %s takes no files: %s", topic, fmt.Sprintf(format, args...))
}

// lossyStreamKey returns the setting by which a stream may drop or reorder messages, or "".
func lossyStreamKey(p *streams.Policy) string {
	switch {
	case p.WhenFull == streams.DropOldest:
		return "when_full: drop-oldest"
	case p.TTL > 0:
		return "a ttl"
	case p.Order != streams.OrderQueue && p.Order != streams.OrderKey:
		return "order: " + string(p.Order)
	case len(p.OnChange.Fields) > 0:
		return "on_change"
	}
	return ""
}

// lossyRouteKey returns the key by which a route may drop or change messages, or "".
func lossyRouteKey(r *lanerule.Rule) string {
	switch {
	case r.Filter != "":
		return "filter"
	case r.Body != "":
		return "body"
	case len(r.Set) > 0:
		return "set"
	case len(r.Remove) > 0:
		return "remove"
	}
	return ""
}

// checkUpstream returns an error unless an upstream is a Sluice host or a directory. renamed is the topic's name there.
func (t *Table) checkUpstream(ctx context.Context, name, topic, renamed string) error {
	if slices.Contains(t.o.Router.Settings().TakeFiles, name) {
		return nil
	}
	err := forward.ErrNoCursor
	verify := t.o.Router.Features()[name].VerifySluice
	if verify != nil {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		err = verify(ctx, renamed)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, forward.ErrNoCursor):
		return unfit(topic, "it goes to upstream %s, which is neither a Sluice host nor a directory; change the route, or use another topic", name)
	}
	// The cause can quote the server, whose words a producer may have no right to see.
	t.o.Logger.Warn("cannot ask an upstream whether it is a Sluice host; rejecting an upload", "upstream", name, "topic", topic, "err", err)
	return ingest.Unavailable(fmt.Errorf("upstream %s is not known to be a Sluice host, and cannot be asked now; see 'sluice status'", name))
}
