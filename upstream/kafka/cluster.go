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
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/sched/clock"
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

// isBehind reports whether t lacks a partition or a change of leader that an earlier state has. earlier may be nil.
func (t *topicState) isBehind(earlier *topicState) bool {
	if earlier == nil || t.err == nil && t.id != earlier.id {
		return false
	}
	for i, epoch := range earlier.epochs {
		if i >= len(t.epochs) || t.epochs[i] < epoch {
			return true
		}
	}
	return false
}

// A cluster knows the brokers and the leaders of the topics in use.
type cluster struct {
	*pool
	seeds []string

	mu         sync.Mutex
	id         string
	advertised []string
	controller string // address; empty if unknown
	topics     map[string]*topicState
	asked      string // address of the broker that gets the requests for any broker
	rotating   bool   // the next such request goes to the address after that
}

// addresses returns all known ones, sorted.
func (c *cluster) addresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.seeds, c.advertised))))
}

// liveBrokers returns the number of brokers in the last metadata.
func (c *cluster) liveBrokers() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.advertised)
}

// rotate leaves the broker that was asked last. One that has lost its controller keeps responding with old metadata.
func (c *cluster) rotate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rotating = true
}

// reachAny connects to one of the sorted addresses, beginning with the broker that was asked last. It starts no attempt
// after the timeout. The next call continues with the address after the last failure.
func (c *cluster) reachAny(ctx context.Context, addresses []string) (_ string, err error) {
	c.mu.Lock()
	first, found := slices.BinarySearch(addresses, c.asked)
	if found && c.rotating {
		first++
	}
	c.mu.Unlock()
	end := time.Now().Add(c.timeout)
	for i := 0; i < len(addresses) && time.Now().Before(end) && ctx.Err() == nil; i++ {
		address := addresses[(first+i)%len(addresses)]
		_, failure := c.connect(ctx, address)
		c.mu.Lock()
		c.asked, c.rotating = address, failure != nil
		c.mu.Unlock()
		if failure == nil {
			return address, nil
		}
		if _, rejected := errors.AsType[*loginError](failure); rejected || err == nil {
			err = failure
		}
	}
	return "", cmp.Or(err, ctx.Err(), errIncomplete)
}

// ask sends a request to any broker.
func (c *cluster) ask(ctx context.Context, request kmsg.Request) *call {
	address, err := c.reachAny(ctx, c.addresses())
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
	c.mu.Lock()
	earlier := c.topics[name]
	c.mu.Unlock()
	t, err := c.describe(ctx, name, create)
	if t == nil {
		return nil, err
	}
	// A broker that is behind is stale, unless all others are too: the cluster has then been restored, or the topic deleted.
	for left := len(c.addresses()) - 1; left > 0 && t.isBehind(earlier); left-- {
		c.rotate()
		if other, _ := c.describe(ctx, name, create); other != nil {
			t = other
		}
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.topics) >= maxTopics {
		clear(c.topics)
	}
	c.topics[name] = t
	return t, t.err
}

// describe is one request of refresh. An error of the topic is in its state.
func (c *cluster) describe(ctx context.Context, name string, create bool) (*topicState, error) {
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
	slices.Sort(c.advertised)
	c.controller = addresses[response.ControllerID]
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
	if create && described.IsInternal {
		t.err = &codeError{kerr.InvalidTopicException, "only Kafka itself may write to it"}
	}
	return t, nil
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
	if patience > 0 && hasCode(err, kerr.UnknownTopicOrPartition) { // a stale broker knows no new topic
		c.rotate()
		t, err = c.refresh(ctx, name, create)
	}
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

// failed outdates the leaders of a topic after a request for one of its partitions has failed, and returns the error
// with the partition's name. It returns nil for nil.
func (c *cluster) failed(p partition, err error) error {
	if err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.topics[p.topic]; t != nil {
		c.topics[p.topic] = &topicState{id: t.id, epochs: t.epochs}
	}
	if hasCode(err, kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable) {
		c.breaks.Add(1)
	}
	return fmt.Errorf("%v: %w", p, err)
}

// The timestamps that ask for the ends of a partition, and for its record with the highest timestamp.
const (
	latest   = -1
	earliest = -2
	highest  = -3
)

// offset returns an end of a partition. Unlike in a fetch, the latest one never lags behind after a change of leader.
func (c *cluster) offset(ctx context.Context, p partition, end int64) (int64, error) {
	listed, _, err := c.listOffset(ctx, p, end)
	if err == nil && listed.Offset < 0 {
		err = c.failed(p, errIncomplete)
	}
	return listed.Offset, err
}

// newestTimestamp returns the highest timestamp in a partition, or noTimestamp if that is no possible date or the broker does not
// tell. Unlike a fetch, it needs no right to read.
func (c *cluster) newestTimestamp(ctx context.Context, p partition) (int64, error) {
	const since = 7 // the version of Kafka 3.0
	listed, version, err := c.listOffset(ctx, p, highest)
	switch {
	case err != nil && !isDefinite(err):
		return 0, err
	case err != nil, version < since, !clock.IsSet(time.UnixMilli(listed.Timestamp)):
		return noTimestamp, nil
	}
	return listed.Timestamp, nil
}

// listOffset asks a partition's leader for the record at a timestamp, and also returns the version of the response.
func (c *cluster) listOffset(ctx context.Context, p partition, at int64) (listed kmsg.ListOffsetsResponseTopicPartition, version int16, err error) {
	leader, err := c.leader(ctx, p)
	if err != nil {
		return listed, 0, err
	}
	err = poll(ctx, c.timeout, underWay, func() error {
		response, err := await[*kmsg.ListOffsetsResponse](ctx, c.start(ctx, leader, &kmsg.ListOffsetsRequest{
			ReplicaID: -1,
			Topics: []kmsg.ListOffsetsRequestTopic{{Topic: p.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
				{Partition: p.index, CurrentLeaderEpoch: -1, Timestamp: at},
			}}},
		}))
		if err != nil {
			return err
		}
		if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
			return errIncomplete
		}
		listed, version = response.Topics[0].Partitions[0], response.Version
		return errorOf(listed.ErrorCode, nil)
	})
	return listed, version, c.failed(p, err)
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
