package sidecar

import (
	"bytes"
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/commands/replyto"
)

// screen returns the broker.Screen of messages from RocketMQ producers and other sidecars. Beyond ingest.Screen, it rejects a message that goes round
// a ring, and a request that can get no reply, whose sender would otherwise wait for its timeout. That reason
// is also logged, because the Java client often loses it.
func (s *Sidecar) screen() broker.Screen {
	warnings := rate.Sometimes{Interval: time.Minute}
	return func(dst, group []byte, topic string, props []byte) ([]byte, error) {
		screened, err := ingest.Screen(dst, group, topic, props)
		if err != nil {
			s.countDenial() // only the gap topic is rejected
			return nil, err
		}
		if screened, err = s.rings.admit(screened, len(dst), topic); err != nil {
			return nil, err
		}
		props = screened[len(dst):]
		clientID, ok := requester(props)
		if !ok {
			return screened, nil
		}
		if err := s.router.Lanes.ExpectReplies(topic, clientID, props); err != nil && !s.engine.HasConsumers(topic) {
			warnings.Do(func() { s.log.Warn("rejected a request; logging at most one a minute", "client", clientID, "err", err) })
			return nil, err
		}
		return screened, nil
	}
}

// engineScreen returns the engine's broker.Screen, which adds the check of relayed requests that ingest does for the other inputs.
func (s *Sidecar) engineScreen() broker.Screen {
	screen := s.screen()
	input := sync.OnceValue(func() *ingest.Door { return s.ingest.Door(rocketName) }) // ingest is opened after the engine
	return func(dst, group []byte, topic string, props []byte) ([]byte, error) {
		if err := input().CheckRelayed(props); err != nil {
			return nil, err
		}
		return screen(dst, group, topic, props)
	}
}

// maxRequesterID bounds the client ids that are kept for replies. Real ones have under 100 bytes.
const maxRequesterID = 1024

// requester returns the local client that waits for a reply to a message. A request that was stored
// elsewhere before has none: a consumer publishes it again, or another sidecar forwards it.
func requester(props []byte) (clientID string, ok bool) {
	if !bytes.Contains(props, []byte(message.PropertyReplyToClient)) {
		return "", false
	}
	id, _ := message.Property(props, message.PropertyReplyToClient)
	_, consumed := message.Property(props, message.PropertyCluster)
	_, forwarded := message.Property(props, cargo.PropertyEdge)
	return string(id), len(id) > 0 && len(id) <= maxRequesterID && !consumed && !forwarded
}

// relayReply is the engine's broker.Options.RelayReply.
func (s *Sidecar) relayReply(ctx context.Context, reply *message.Message) (remote bool, err error) {
	token := replyto.TokenOf(reply.Properties)
	if token == "" {
		return false, nil
	}
	return true, s.reply(ctx, token, reply)
}

// reply is ingest.Options.Reply. The downlinks are opened after the inputs.
func (s *Sidecar) reply(ctx context.Context, token string, reply *message.Message) error {
	return s.downlinks.Reply(ctx, token, reply)
}
