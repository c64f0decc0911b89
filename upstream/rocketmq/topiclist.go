package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// A topicList is the users' topics at an upstream. A refresh takes three requests, whatever their number.
type topicList struct {
	client *client.Client
	server int // index of the name server in use

	names   []string       // sorted
	changes lookup.Changes // of routes between the last two refreshes; a new topic is not among them
}

// refresh tries each name server, also after a denial: one without authentication lists topics only to its own host.
func (t *topicList) refresh(ctx context.Context) (err error) {
	servers := t.client.NameServers()
	for range servers {
		failure := t.refreshFrom(ctx, servers[t.server])
		if failure == nil {
			return nil
		}
		err, t.server = cmp.Or(err, failure), (t.server+1)%len(servers)
	}
	return fmt.Errorf("cannot list the topics for the pattern: %w", err)
}

func (t *topicList) refreshFrom(ctx context.Context, server string) error {
	// Every user may ask for this route. The response has the changes even if the topic does not exist.
	request := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: client.DefaultTopic}, nil)
	request.AddField(protocol.FieldMastersSeen, "0")
	request.AddField(lookup.FieldChanges, strconv.FormatUint(t.changes.Version, 10))
	response, err := t.client.Call(ctx, server, request)
	if err != nil {
		return err
	}
	var list protocol.TopicList
	if err := t.ask(ctx, server, protocol.GetAllTopicListFromNameServer, &list); err != nil {
		return err
	}
	var cluster protocol.ClusterInfo
	if err := t.ask(ctx, server, protocol.GetBrokerClusterInfo, &cluster); err != nil {
		return err
	}
	if len(cluster.BrokerAddrTable) == 0 {
		return errors.New("no broker is registered")
	}
	t.names = slices.DeleteFunc(list.TopicList, func(topic string) bool { return !lookup.IsUserTopic(topic, &cluster) })
	slices.Sort(t.names)
	t.changes = lookup.ChangesOf(response)
	return nil
}

func (t *topicList) ask(ctx context.Context, server string, code protocol.RequestCode, into any) error {
	response, err := t.client.CallOK(ctx, server, protocol.NewRequest(code, nil, nil))
	if err != nil {
		return err
	}
	return protocol.Unmarshal(response.Body, into)
}

// isDeleted reports whether a topic is gone. The list also lacks topics whose brokers are only away.
func (t *topicList) isDeleted(ctx context.Context, topic string) bool {
	if _, listed := slices.BinarySearch(t.names, topic); listed {
		return false
	}
	_, err := t.client.QueryRoute(ctx, topic)
	_, away := errors.AsType[lookup.AwayError](err)
	return errors.Is(err, client.ErrTopicNotFound) && !away
}
