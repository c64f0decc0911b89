package console

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func listMessages(r *request, s store) (any, error) {
	topic, err := s.readableTopic(r)
	if err != nil {
		return nil, err
	}
	return findMessages(r, s, []*topics.Topic{topic})
}

// searchAllTopics searches the topics that the user may read.
func searchAllTopics(r *request, s store) (any, error) {
	if r.params.Get("key") == "" {
		return nil, errorf(http.StatusBadRequest, "a search in all topics needs a key or a message id")
	}
	var readable []*topics.Topic
	for name, topic := range s.Topics.View().All() {
		if r.may(protocol.ViewMessageByID, name, "") {
			readable = append(readable, topic)
		}
	}
	slices.SortFunc(readable, func(a, b *topics.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return findMessages(r, s, readable)
}

// withMessage returns a handler that responds with what h makes of the message in the request's path.
// The result must share no memory with the message.
func withMessage(h func(*message.Message, place) any) func(*request, store) (any, error) {
	return func(r *request, s store) (body any, _ error) {
		topic, err := s.readableTopic(r)
		queue, badQueue := parseNumber("queue", r.PathValue("queue"), 0, math.MaxInt32)
		offset, badOffset := parseNumber("offset", r.PathValue("offset"), 0, math.MaxInt64)
		if err = cmp.Or(err, badQueue, badOffset); err != nil {
			return nil, err
		}
		permit, at := r.permit(), query.Location{Queue: int32(queue), Offset: offset}
		_, err = s.Visit(topic.Name, at, func(m *message.Message) {
			if permit.MayDeliver([]byte(m.Topic), m.Properties) == nil {
				body = h(m, place{topic.Name, at})
			}
		})
		if err == nil && body == nil {
			err = errorf(http.StatusNotFound, "queue %d of %s has no message at offset %d", queue, topic.Name, offset)
		}
		return body, err
	}
}

func showMessage(m *message.Message, at place) any {
	return MessageDetail{
		Message: summarize(m, at), BornHost: m.BornHost.String(), Reconsumed: m.ReconsumeTimes,
		Born: timeOf(m.BornTimestamp), Content: contentOf(m.SysFlag, m.Body, message.ParseProperties(m.Properties)),
	}
}

func downloadMessage(m *message.Message, at place) any {
	return attachmentOf(fmt.Sprintf("%s-%d-%d", at.topic, at.Queue, at.Offset), m.SysFlag, m.Body)
}
