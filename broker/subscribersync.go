package broker

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// topicsPerSync keeps admin.FieldTopics below 32 KiB.
const topicsPerSync = 250

// subscriberSync tells a broker that is added to a topic which groups read that topic at the other masters.
type subscriberSync struct {
	*core
	log    *slog.Logger
	synced map[string]*topics.View // by master: the topics about which it has been asked
}

// run asks each other master about each topic once. A pass follows each registration, and so each new topic.
func (s *subscriberSync) run(ctx context.Context, groupsSynced <-chan struct{}) {
	s.synced = map[string]*topics.View{}
	for due := groupsSynced; wake.SleepOr(ctx, wake.Forever, due); {
		due = s.registrar.NextAttempt()
		masters, _ := s.routes.OtherMasters(ctx) // the registrar reports name servers that fail
		for name, call := range masters {
			if err := s.pass(ctx, name, call); err != nil {
				s.log.Debug("cannot copy the subscriptions of new topics; retrying", "from", name, "err", err)
			}
		}
	}
}

func (s *subscriberSync) pass(ctx context.Context, master string, call fleet.Caller) error {
	before, now := s.synced[master], s.topics.View()
	if before == now {
		return nil
	}
	var added []string
	for name, topic := range now.All() {
		ordinary := !topic.System && topic.Mapping == nil && !strings.HasPrefix(name, message.RetryPrefix)
		if ordinary && (before == nil || before.Get(name) != topic) {
			added = append(added, name)
		}
	}
	for names := range slices.Chunk(added, topicsPerSync) {
		err := s.adopt(ctx, call, names)
		if errcode.Is(err, protocol.NoPermission) { // repeats would count as failed logins
			s.log.Warn("cannot copy the subscriptions of new topics; their groups may start at the end here", "from", master, "err", err)
			break
		}
		if err != nil {
			return err
		}
	}
	s.synced[master] = now
	return nil
}

func (s *subscriberSync) adopt(ctx context.Context, call fleet.Caller, names []string) error {
	req := protocol.NewRequest(protocol.GetAllConsumerOffset, nil, nil)
	req.AddField(admin.FieldTopics, strings.Join(names, " "))
	resp, err := call(ctx, req)
	if err != nil {
		return err
	}
	var found admin.Subscribers
	if err := cmp.Or(resp.Err(), protocol.Unmarshal(resp.Body, &found)); err != nil {
		return err
	}
	for key := range found.Offsets {
		topic, group, _ := strings.Cut(key, "@")
		if slices.Contains(names, topic) && ctx.Err() == nil {
			err = cmp.Or(err, s.missed.Adopt(topic, group, found.Terms[key]))
		}
	}
	return err
}
