package console

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	recentCommands  = 20
	maxCommandBytes = 64 << 10
)

// Commands is the response to GET commands?id=ID.
type Commands struct {
	outcome.List
	CannotSend string `json:"cannot_send,omitempty"` // why
}

// withCommands returns a handler that calls h with the commands of the edge that the parameter id names.
func (c *Console) withCommands(code protocol.RequestCode, h func(*request, *broker.Broker, Commands) (any, error)) handler {
	return withSlot(c, brokerStore, c.o.Broker, func(r *request, b serving.Broker) (any, error) {
		if err := r.require(code, enroll.CommandTopic, ""); err != nil {
			return nil, err
		}
		if b.Master == nil {
			return nil, c.unavailable(r, brokerStore)
		}
		id := r.params.Get("id")
		lists, err := b.Master.ListCommands(r.Context(), outcome.Query{Edges: id, Recent: recentCommands}, r.may(protocol.QueryMessage, enroll.CommandTopic, ""))
		if err != nil {
			return nil, err
		}
		if len(lists) != 1 || lists[0].Edge != id || id == outcome.All {
			return nil, errorf(http.StatusNotFound, "this broker knows no edge %.64q", id)
		}
		return h(r, b.Master, Commands{lists[0], whyNoCommand(r, b.Master, lists[0])})
	})
}

func whyNoCommand(r *request, b *broker.Broker, list outcome.List) string {
	switch other, err := b.CommandBroker(r.Context()); {
	case other != "":
		return "broker " + other + " has the commands; use its console, or 'sluice edge send' and 'sluice edge commands'"
	case list.Obstacle != "":
		return "the edge " + list.Obstacle
	case err != nil:
		return "no name server has a route to the topic commands"
	case !r.may(protocol.SendMessage, enroll.CommandTopic, ""):
		return "that needs the action Pub on the topic commands"
	}
	return ""
}

func showCommands(_ *request, _ *broker.Broker, all Commands) (any, error) { return all, nil }

// A newCommand is the body of POST commands/send?id=ID. The response counts 0 if it was stored before.
type newCommand struct {
	Body string `json:"body"`
	TTL  string `json:"ttl"`
	Key  string `json:"key"` // of idempotency; optional
}

// mark returns the mark by which the broker recognizes a repeat. The same key with other content is another command.
func (c newCommand) mark(user, edge string) landing.Mark {
	if c.Key == "" {
		return landing.Mark{}
	}
	return landing.Mark{Kind: landing.Key, Cursor: landing.Name("console", user, edge, c.Key, c.TTL, c.Body)}
}

// sendCommand reads the body before it uses the broker, so that a slow client cannot delay a role change.
func (c *Console) sendCommand(r *request) (any, error) {
	var command newCommand
	err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxCommandBytes)).Decode(&command)
	return c.withCommands(protocol.SendMessage, func(r *request, b *broker.Broker, to Commands) (any, error) {
		switch ttl, ttlErr := timespan.Parse(cmp.Or(command.TTL, "0s")); {
		case err != nil || command.Body == "":
			return nil, errorf(http.StatusBadRequest, "a command needs a body, of at most %d bytes", maxCommandBytes)
		case ttlErr != nil || ttl < 0:
			return nil, errorf(http.StatusBadRequest, "the time to live %.64q is not a duration such as 90s or 1h", command.TTL)
		case to.CannotSend != "":
			return nil, errorf(http.StatusConflict, "%s", to.CannotSend)
		default: // into the first queue, as 'sluice edge send' does
			messages := []message.Message{outcome.NewMessage(to.Edge, []byte(command.Body), ttl)}
			stored, err := b.PutMarked(r.Context(), enroll.CommandTopic, r.visitor.Addr, messages, []landing.Mark{command.mark(r.visitor.User, to.Edge)})
			if err != nil || stored[0].Repeated {
				return Changed{}, err
			}
			return Changed{1}, nil
		}
	})(r)
}
