package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// metadataAge is how long a topic's new partitions can go unnoticed.
	metadataAge = 5 * time.Minute
	// creationTime is how long a sender waits for a topic that the cluster may be creating.
	creationTime = 5 * time.Second
	maxTopics    = 4096
)

// A partition is one of a topic.
type partition struct {
	topic string
	index int32
}

func (p partition) String() string { return fmt.Sprintf("partition %d of topic %s", p.index, p.topic) }

// A topicState is what the cluster has said about a topic. It does not change.
type topicState struct {
	leaders []string // addresses, by partition; empty for a partition without one
	epochs  []int32  // of the leaders; -1 if the broker does not say
	id      [16]byte
	err     error
	at      time.Time
	create  bool // the request allowed its creation
}

// A cluster knows the brokers and the leaders of the topics in use.
type cluster struct {
	*pool
	seeds []string
	turn  atomic.Uint32 // selects the address that is tried first

	mu         sync.Mutex
	id         string
	advertised []string
	topics     map[string]*topicState
}

// anyBroker returns the address of a broker that is connected.
func (c *cluster) anyBroker(ctx context.Context) (string, error) {
	c.mu.Lock()
	addresses := slices.Concat(c.seeds, c.advertised)
	c.mu.Unlock()
	return c.reachAny(ctx, addresses)
}

// reachAny starts no attempt after the timeout. The next call continues with the address after the last failure.
func (c *cluster) reachAny(ctx context.Context, addresses []string) (_ string, err error) {
	if i := slices.IndexFunc(addresses, c.connected); i >= 0 {
		return addresses[i], nil
	}
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	first, end := c.turn.Load(), time.Now().Add(c.timeout)
	for i := uint32(0); i < uint32(len(addresses)) && time.Now().Before(end) && ctx.Err() == nil; i++ {
		address := addresses[(first+i)%uint32(len(addresses))]
		_, failure := c.connect(ctx, address)
		if failure == nil {
			return address, nil
		}
		c.turn.Store(first + i + 1)
		if _, rejected := errors.AsType[*loginError](failure); rejected || err == nil {
			err = failure
		}
	}
	return "", cmp.Or(err, ctx.Err(), errIncomplete)
}

// ask sends a request to any broker.
func (c *cluster) ask(ctx context.Context, request kmsg.Request) *call {
	address, err := c.anyBroker(ctx)
	if err != nil {
		return failedCall(err)
	}
	return c.start(ctx, address, request)
}

func addressOf(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// refresh asks for the brokers and, unless its name is empty, for a topic. With create, the cluster creates a missing
// topic if it is configured to.
func (c *cluster) refresh(ctx context.Context, name string, create bool) (*topicState, error) {
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}, AllowAutoTopicCreation: create}
	if name != "" {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := await[*kmsg.MetadataResponse](ctx, c.ask(ctx, request))
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	addresses := map[int32]string{}
	c.advertised = nil
	for _, b := range response.Brokers[:min(len(response.Brokers), maxBrokers/2)] {
		addresses[b.NodeID] = addressOf(b.Host, b.Port)
		c.advertised = append(c.advertised, addresses[b.NodeID])
	}
	if response.ClusterID != nil {
		c.id = *response.ClusterID
	}
	if name == "" {
		return nil, nil
	}
	described, err := only(response.Topics)
	if err != nil {
		return nil, err
	}
	t := &topicState{id: described.TopicID, err: errorOf(described.ErrorCode, nil), at: time.Now(), create: create}
	t.leaders, t.epochs = make([]string, len(described.Partitions)), make([]int32, len(described.Partitions))
	for _, p := range described.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(t.leaders) {
			t.leaders[p.Partition], t.epochs[p.Partition] = addresses[p.Leader], p.LeaderEpoch
		}
	}
	if len(t.leaders) == 0 {
		t.err = cmp.Or[error](t.err, kerr.LeaderNotAvailable)
	}
	if len(c.topics) >= maxTopics {
		clear(c.topics)
	}
	c.topics[name] = t
	return t, t.err
}

// topic returns the state of a topic that has partitions. With create, it waits for the cluster to create a missing one.
func (c *cluster) topic(ctx context.Context, name string, create bool) (t *topicState, err error) {
	c.mu.Lock()
	t = c.topics[name]
	c.mu.Unlock()
	if t != nil && t.err == nil && time.Since(t.at) < metadataAge {
		return t, nil
	}
	patience := creationTime
	if !create || t != nil && t.err != nil && t.create && time.Since(t.at) < time.Minute {
		patience = 0
	}
	err = poll(ctx, patience, []*kerr.Error{kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable}, func() error {
		t, err = c.refresh(ctx, name, create)
		return err
	})
	switch {
	case hasCode(err, kerr.UnknownTopicOrPartition):
		return nil, &missingError{name}
	case isResponse(err):
		return nil, fmt.Errorf("topic %s: %w", name, err)
	}
	return t, err
}

// A missingError says that a topic does not exist, and is not being created.
type missingError struct{ topic string }

func (e *missingError) Error() string {
	return "topic " + e.topic + " does not exist; create it in Kafka"
}

var errNoPartition = fmt.Errorf("the topic has fewer partitions: %w", kerr.LeaderNotAvailable)

// leader returns the address of a partition's leader.
func (c *cluster) leader(ctx context.Context, p partition) (string, error) {
	t, err := c.topic(ctx, p.topic, false)
	if err != nil {
		return "", err
	}
	if int(p.index) >= len(t.leaders) {
		return "", c.failed(p, errNoPartition)
	} else if t.leaders[p.index] == "" {
		return "", c.failed(p, kerr.LeaderNotAvailable)
	}
	return t.leaders[p.index], nil
}

// failed forgets the leaders of a topic after a request for one of its partitions has failed, and returns the error
// with the partition's name. It returns nil for nil.
func (c *cluster) failed(p partition, err error) error {
	if err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.topics, p.topic)
	if hasCode(err, kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable) {
		c.breaks.Add(1)
	}
	return fmt.Errorf("%v: %w", p, err)
}

// The timestamps that ask for the ends of a partition.
const (
	latest   = -1
	earliest = -2
)

// offset returns an end of a partition. Unlike in a fetch, the latest one never lags behind after a change of leader.
func (c *cluster) offset(ctx context.Context, p partition, end int64) (offset int64, err error) {
	leader, err := c.leader(ctx, p)
	if err != nil {
		return 0, err
	}
	err = poll(ctx, c.timeout, underWay, func() error {
		response, err := await[*kmsg.ListOffsetsResponse](ctx, c.start(ctx, leader, &kmsg.ListOffsetsRequest{
			ReplicaID: -1,
			Topics: []kmsg.ListOffsetsRequestTopic{{Topic: p.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
				{Partition: p.index, CurrentLeaderEpoch: -1, Timestamp: end},
			}}},
		}))
		if err != nil {
			return err
		}
		if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
			return errIncomplete
		}
		listed := &response.Topics[0].Partitions[0]
		if offset = listed.Offset; listed.ErrorCode == 0 && offset < 0 {
			return errIncomplete
		}
		return errorOf(listed.ErrorCode, nil)
	})
	return offset, c.failed(p, err)
}

// clusterID returns the id from the last metadata.
func (c *cluster) clusterID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id
}

// forget drops what brokers have said.
func (c *cluster) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.topics)
	c.advertised = nil
}

// verify returns nil if a broker accepts the login at the address that it advertises.
func (c *cluster) verify(ctx context.Context) error {
	advertised := func() []string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.advertised
	}
	if slices.ContainsFunc(advertised(), c.connected) {
		return nil
	}
	if _, err := c.refresh(ctx, "", false); err != nil {
		return err
	}
	if _, err := c.reachAny(ctx, advertised()); err != nil {
		return fmt.Errorf("no address in the brokers' advertised.listeners works: %w", err)
	}
	return nil
}
