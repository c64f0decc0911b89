package namesrv

import (
	"cmp"
	"context"
	"hash/maphash"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	maxFilters      = 64
	maxStaticQueues = 1 << 12 // of one topic on one broker
)

func (h *handlers) registerBroker(_ context.Context, c *remoting.Conn, req *protocol.Command, q *protocol.RegisterBrokerRequest) (*protocol.Command, error) {
	if q.BodyCRC32 != 0 && q.BodyCRC32 != protocol.BodyCRC32(req.Body) {
		return nil, protocol.Errorf(protocol.SystemError, "crc32 not match")
	}
	if err := checkRegistration(q); err != nil {
		return nil, err
	}
	var res Registered
	if sum := h.sum(q, req.Body); !h.routes.Repeat(q.ClusterName, q.BrokerName, q.BrokerAddr, sum, c, time.Now()) {
		var err error
		if res, err = h.register(c, q, req, sum); err != nil {
			return nil, err
		}
	}
	header := &protocol.RegisterBrokerResponse{HAServerAddr: res.HAAddr, MasterAddr: res.MasterAddr}
	if order, found := h.kv.list(orderNamespace); found {
		return answer(header, &protocol.KVTable{Table: order})
	}
	return answerBytes(header, nil)
}

func (h *handlers) register(c *remoting.Conn, q *protocol.RegisterBrokerRequest, req *protocol.Command, sum uint64) (Registered, error) {
	r, skipped, err := registration(q, req)
	if err != nil {
		return Registered{}, protocol.Errorf(protocol.SystemError, "%v", err)
	}
	r.Conn, r.Sum = c, sum
	res, err := h.routes.Register(r, time.Now())
	h.logRegistration(r, res, skipped, err)
	return res, err
}

// sum is what a complete registration of a master is known again by: a large one
// comes every half minute and takes long to unfold.
func (h *handlers) sum(q *protocol.RegisterBrokerRequest, body []byte) uint64 {
	if !q.Complete || q.BrokerID != masterID {
		return 0
	}
	var sum maphash.Hash
	sum.SetSeed(h.seed)
	maphash.WriteComparable(&sum, *q)
	_, _ = sum.Write(body)
	return sum.Sum64()
}

func checkRegistration(q *protocol.RegisterBrokerRequest) error {
	if err := checkMember(q.ClusterName, q.BrokerName, q.BrokerAddr); err != nil {
		return err
	}
	if q.BrokerID < 0 {
		return protocol.Errorf(protocol.SystemError, "the broker id %d is negative", q.BrokerID)
	}
	// Brokers without replication send no HA address or a port without host.
	if len(q.HAServerAddr) > maxNameLen {
		return protocol.Errorf(protocol.SystemError, "the HA address has %d bytes", len(q.HAServerAddr))
	}
	if q.ZoneName != "" {
		return checkName("zone", q.ZoneName)
	}
	return nil
}

func checkMember(cluster, name, addr string) error {
	if err := checkName("cluster name", cluster); err != nil {
		return err
	}
	if err := message.ValidateBrokerName(name); err != nil {
		return protocol.Errorf(protocol.SystemError, "%v", err)
	}
	return checkAddr("broker address", addr)
}

// skippedTopics counts the topics that a registration leaves out.
type skippedTopics struct {
	count int
	first string // why the first was left out
}

func (s *skippedTopics) add(why string) { s.count, s.first = s.count+1, cmp.Or(s.first, why) }

// registration decodes a request. It leaves out topics with a bad name or absurd numbers.
func registration(q *protocol.RegisterBrokerRequest, req *protocol.Command) (r *Registration, skipped skippedTopics, err error) {
	// Counting first rejects too many topics before they take memory, and spares the copies of a growing slice.
	count := 0
	if _, err := protocol.ScanRegisterBrokerBody(req.Body, q.Compressed, req.Version, func(string, protocol.TopicConfig) { count++ }); err != nil {
		return nil, skipped, err
	}
	topics := make([]protocol.TopicConfig, 0, count)
	body, err := protocol.ScanRegisterBrokerBody(req.Body, q.Compressed, req.Version, func(key string, t protocol.TopicConfig) {
		t.TopicName, t.Attributes = cmp.Or(t.TopicName, key), nil
		if err := cmp.Or(checkTopic(t.TopicName, q.BrokerName, q.ClusterName), checkQueues(t.ReadQueueNums, t.WriteQueueNums)); err != nil {
			skipped.add(err.Error())
			return
		}
		topics = append(topics, t)
	})
	if err != nil {
		return nil, skipped, err
	}
	w := &body.TopicConfigSerializeWrapper
	r = &Registration{
		Cluster: q.ClusterName, Name: q.BrokerName, Addr: q.BrokerAddr, ID: q.BrokerID,
		HAAddr: q.HAServerAddr, Zone: q.ZoneName, ActingMaster: q.EnableActingMaster,
		Timeout: millis(q.HeartbeatTimeoutMillis.Or(0)), Version: w.DataVersion,
		Complete: q.Complete, Topics: topics,
	}
	for topic, m := range w.TopicQueueMappingInfoMap {
		if len(m.CurrIDMap) > maxStaticQueues || len(m.BrokerName) > maxNameLen || len(m.Scope) > maxNameLen {
			skipped.add("the static layout of topic " + quote(topic) + " is too large")
			continue
		}
		if r.Mappings == nil {
			r.Mappings = make(map[string]protocol.TopicQueueMappingInfo)
		}
		r.Mappings[topic] = m
	}
	if body.FilterServerList != nil {
		r.Filters = slices.DeleteFunc(body.FilterServerList, func(addr string) bool {
			return checkAddr("filter server", addr) != nil
		})
		r.Filters = r.Filters[:min(len(r.Filters), maxFilters)]
	}
	return r, skipped, nil
}

// millis turns a number of ms from the network into a duration without overflow.
func millis(ms int64) time.Duration {
	return time.Duration(min(max(ms, 0), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// logRegistration writes a line for what is new; brokers repeat themselves
// every half minute.
func (h *handlers) logRegistration(r *Registration, res Registered, skipped skippedTopics, err error) {
	who := []any{"cluster", r.Cluster, "broker", r.Name, "id", r.ID, "addr", r.Addr, "topics", len(r.Topics)}
	switch {
	case err != nil:
		h.complain("registration refused", append(who, "err", err)...)
		return
	case res.Conflict:
		h.complain("registration ignored, a newer state holds this id at another address", who...)
		return
	case res.New:
		h.log.Info("broker registered", who...)
	}
	if !res.Changed {
		return
	}
	if skipped.count > 0 {
		h.complain("topics of a registration skipped", append(who, "skipped", skipped.count, "first", skipped.first)...)
	}
	if res.Rejected > 0 {
		h.complain("topics of a registration refused, the route table is full", append(who, "refused", res.Rejected)...)
	}
}

// complain logs what a hostile peer could cause again and again.
func (h *handlers) complain(what string, args ...any) {
	if h.complaints.Allow() {
		h.log.Warn(what, args...)
	}
}

func (h *handlers) unregisterBroker(_ context.Context, c *remoting.Conn, _ *protocol.Command, q *protocol.UnregisterBrokerRequest) (*protocol.Command, error) {
	gone := h.routes.Unregister(Unregistration{
		Cluster: q.ClusterName, Name: q.BrokerName, Addr: q.BrokerAddr, ID: q.BrokerID, Conn: c,
	})
	if gone {
		h.log.Info("broker unregistered", "cluster", q.ClusterName, "broker", q.BrokerName, "id", q.BrokerID, "addr", q.BrokerAddr)
	}
	return handler.Success(), nil
}

func (h *handlers) brokerHeartbeat(_ context.Context, _ *remoting.Conn, _ *protocol.Command, q *protocol.BrokerHeartbeatRequest) (*protocol.Command, error) {
	h.routes.Touch(q.ClusterName, q.BrokerAddr, time.Now())
	return handler.Success(), nil
}

// queryDataVersion tells a broker whether it must register again; to ask is a
// sign of life.
func (h *handlers) queryDataVersion(_ context.Context, _ *remoting.Conn, req *protocol.Command, q *protocol.QueryDataVersionRequest) (*protocol.Command, error) {
	var theirs protocol.DataVersion
	sent := len(req.Body) > 0
	if sent {
		if err := protocol.UnmarshalRequest(req.Body, &theirs); err != nil {
			return nil, protocol.Errorf(protocol.SystemError, "%v", err)
		}
	}
	h.routes.Touch(q.ClusterName, q.BrokerAddr, time.Now())
	ours, known := h.routes.DataVersion(q.ClusterName, q.BrokerAddr)
	header := &protocol.QueryDataVersionResponse{Changed: !known || !sent || ours != theirs}
	if !known {
		return answerBytes(header, nil)
	}
	return answer(header, &ours)
}

func (h *handlers) brokerMemberGroup(_ context.Context, _ *remoting.Conn, _ *protocol.Command, q *protocol.GetBrokerMemberGroupRequest) (*protocol.Command, error) {
	return answer(nil, &protocol.GetBrokerMemberGroupBody{BrokerMemberGroup: &protocol.BrokerMemberGroup{
		Cluster: q.ClusterName, BrokerName: q.BrokerName, BrokerAddrs: h.routes.Members(q.BrokerName),
	}})
}
