package namesrv

import (
	"context"
	"hash/maphash"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// handlers answer the requests of brokers, clients and administrators.
type handlers struct {
	routes     *RouteTable
	kv         *kvConfig
	kvPath     string
	log        *slog.Logger
	live       *live
	started    time.Time
	wait       time.Duration
	complaints *rate.Limiter
	seed       maphash.Seed // of sums of registrations
}

// table is everything that the name server understands. All of it runs on the
// connection's reader, so that one broker's requests take effect in the order
// it sent them; only what writes a file has its own goroutine.
func (h *handlers) table() remoting.Table {
	inline := func(f remoting.Handler) remoting.Route { return remoting.Route{Handler: f, Inline: true} }
	return remoting.Table{
		protocol.RegisterBroker:       inline(handler.WithHeader(h.registerBroker)),
		protocol.UnregisterBroker:     inline(handler.WithHeader(h.unregisterBroker)),
		protocol.BrokerHeartbeat:      inline(handler.WithHeader(h.brokerHeartbeat)),
		protocol.QueryDataVersion:     inline(handler.WithHeader(h.queryDataVersion)),
		protocol.GetBrokerMemberGroup: inline(handler.WithHeader(h.brokerMemberGroup)),

		protocol.GetRouteInfoByTopic:           inline(h.routeInfo),
		protocol.GetBrokerClusterInfo:          inline(h.clusterInfo),
		protocol.GetAllTopicListFromNameServer: inline(h.allTopics),
		protocol.GetTopicsByCluster:            inline(handler.WithHeader(h.topicsByCluster)),
		protocol.GetSystemTopicListFromNS:      inline(h.systemTopics),

		protocol.GetUnitTopicList:             inline(h.unitTopics(protocol.TopicUnit, protocol.TopicUnit)),
		protocol.GetHasUnitSubTopicList:       inline(h.unitTopics(protocol.TopicUnitSubscribed, protocol.TopicUnitSubscribed)),
		protocol.GetHasUnitSubUnunitTopicList: inline(h.unitTopics(protocol.TopicUnit|protocol.TopicUnitSubscribed, protocol.TopicUnitSubscribed)),

		protocol.RegisterTopicInNameServer: inline(handler.WithHeader(h.registerTopic)),
		protocol.DeleteTopicInNameServer:   inline(handler.WithHeader(h.deleteTopic)),
		protocol.WipeWritePermOfBroker:     inline(h.wipeWritePerm),
		protocol.AddWritePermOfBroker:      inline(h.addWritePerm),

		protocol.PutKVConfig:          {Handler: handler.WithHeader(h.putKV), Limit: 16},
		protocol.DeleteKVConfig:       {Handler: handler.WithHeader(h.deleteKV), Limit: 16},
		protocol.GetKVConfig:          inline(handler.WithHeader(h.getKV)),
		protocol.GetKVListByNamespace: inline(handler.WithHeader(h.listKV)),

		protocol.UpdateNameServerConfig: {Handler: h.updateConfig, Limit: 16},
		protocol.GetNameServerConfig:    inline(h.config),
	}
}

// maxAnswer is what fits a frame with its header. Clients drop the connection
// on a longer one.
const maxAnswer = remoting.DefaultMaxFrame - 64<<10

// answer is success with v as its body.
func answer(h protocol.Header, v any) (*protocol.Command, error) {
	body, err := protocol.Marshal(v)
	if err != nil {
		return nil, err
	}
	return answerBytes(h, body)
}

func answerBytes(h protocol.Header, body []byte) (*protocol.Command, error) {
	if len(body) > maxAnswer {
		return nil, protocol.Errorf(protocol.SystemError,
			"the answer has %d bytes, more than the %d that fit a frame", len(body), maxAnswer)
	}
	return protocol.NewResponse(protocol.Success, "", h, body), nil
}

const noRouteHelp = "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."

func (h *handlers) routeInfo(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	if seen, ok := req.Fields.Get(protocol.FieldMastersSeen); ok {
		return h.watchRoute(c, req, seen), nil
	}
	var q protocol.GetRouteInfoRequest
	if err := req.DecodeHeader(&q); err != nil {
		return nil, err
	}
	return h.routeResponse(&q, req.Version)
}

func (h *handlers) routeResponse(q *protocol.GetRouteInfoRequest, version int32) (*protocol.Command, error) {
	if time.Since(h.started) < h.wait {
		return nil, protocol.Errorf(protocol.SystemError, "name server not ready")
	}
	body, found, err := h.route(q, version >= protocol.Version4_9_4 || q.AcceptStandardJSONOnly)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, protocol.Errorf(protocol.TopicNotExist, "No topic route info in name server for the topic: %s%s",
			q.Topic[:min(len(q.Topic), maxEcho)], noRouteHelp)
	}
	return answerBytes(nil, body)
}

// route encodes a route answer, the usual one from the table's memory.
func (h *handlers) route(q *protocol.GetRouteInfoRequest, strict bool) ([]byte, bool, error) {
	order := ""
	if h.live.orderMessages.Load() {
		order, _ = h.kv.get(orderNamespace, q.Topic)
	}
	zoned := q.ZoneMode && q.ZoneName != ""
	if order == "" && !zoned && !q.WithAbsent {
		return h.routes.EncodedRoute(q.Topic, strict)
	}
	lookUp := h.routes.Route
	if q.WithAbsent {
		lookUp = h.routes.routeWithAbsent
	}
	route, found := lookUp(q.Topic)
	if !found {
		return nil, false, nil
	}
	route.OrderTopicConf = order
	if zoned {
		filterZone(route, q.ZoneName)
	}
	body, err := encodeRoute(route, strict)
	return body, true, err
}

func (h *handlers) clusterInfo(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	info := h.routes.Clusters()
	if _, asked := req.Fields.Get(lookup.FieldAway); asked {
		info.AbsentBrokers = h.routes.awayGroups()
	}
	if req.Version >= protocol.Version4_9_4 {
		return answer(nil, info)
	}
	body, err := protocol.MarshalFastjson(info)
	if err != nil {
		return nil, err
	}
	return answerBytes(nil, body)
}

func (h *handlers) allTopics(_ context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	return answer(nil, &protocol.TopicList{TopicList: h.routes.Topics()})
}

func (h *handlers) topicsByCluster(_ context.Context, _ *remoting.Conn, _ *protocol.Command, q *protocol.GetTopicsByClusterRequest) (*protocol.Command, error) {
	return answer(nil, &protocol.TopicList{TopicList: h.routes.TopicsOfCluster(q.Cluster)})
}

// unitTopics answers 311, 312 and 313 with the topics of which some flags are as wanted.
func (h *handlers) unitTopics(mask, flags int32) remoting.Handler {
	return func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
		return answer(nil, &protocol.TopicList{TopicList: h.routes.TopicsWithFlags(mask, flags)})
	}
}

func (h *handlers) systemTopics(_ context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	topics, addr := h.routes.SystemTopics()
	return answer(nil, &protocol.TopicList{TopicList: topics, BrokerAddr: addr})
}
