package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CursorTopic holds the cursors of all edges. A record's key is the transactional id of a source, and its value is
// "NEXT FINGERPRINT" in decimal, a newline, and the topics of its transaction. Each edge uses one partition.
const CursorTopic = "SLUICE_CURSORS"

const (
	cursorPartitions = 32
	cursorReplicas   = 3 // the cluster's default is 1 unless someone has changed it
	fetchBytes       = 1 << 20
)

// cursorSettings keep the partitions short, because each start of a sender reads one. Only the first is essential,
// and the last are those that a managed service is most likely to forbid.
var cursorSettings = [...][2]string{
	{"cleanup.policy", "compact"}, {"segment.ms", "600000"}, {"delete.retention.ms", "600000"},
	{"compression.type", "uncompressed"}, {"segment.bytes", "1048576"}, {"min.cleanable.dirty.ratio", "0.2"},
}

// cursorPartition returns the partition of an edge's cursors, and the value for cursorTable.boot. It creates the topic if that is missing.
func (c *cluster) cursorPartition(ctx context.Context, edge string) (p partition, boot int64, err error) {
	t, err := c.refresh(ctx, CursorTopic, false)
	if hasCode(err, kerr.UnknownTopicOrPartition) {
		if err = c.createCursorTopic(ctx); err == nil {
			err = poll(ctx, c.timeout, []*kerr.Error{kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable}, func() error {
				t, err = c.refresh(ctx, CursorTopic, false)
				return err
			})
		}
	} else if err == nil {
		err = c.checkCompaction(ctx)
	}
	if err != nil {
		return p, 0, err
	}
	p = partition{CursorTopic, partitionOfKey([]byte(edge), min(len(t.leaders), cursorPartitions))}
	if epoch := t.epochs[p.index]; epoch >= 0 {
		boot = int64(binary.BigEndian.Uint32(t.id[:]))<<32 | (int64(epoch) + 1)
	}
	return p, boot, nil
}

// createCursorTopic asks for less after each refusal, and at last leaves all but compaction to the cluster.
func (c *cluster) createCursorTopic(ctx context.Context) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: CursorTopic, NumPartitions: cursorPartitions, ReplicationFactor: cursorReplicas}
	for _, s := range cursorSettings {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: s[0], Value: &s[1]})
	}
	for {
		switch err := c.createTopic(ctx, topic); {
		case err == nil, hasCode(err, kerr.TopicAlreadyExists):
			return nil
		case !isDefinite(err):
			return fmt.Errorf("cannot create the topic %s: %w", CursorTopic, err)
		case hasCode(err, kerr.InvalidReplicationFactor) && c.liveBrokers() < int(topic.ReplicationFactor):
			if err := c.checkFewerBrokers(ctx, int(topic.ReplicationFactor)); err != nil {
				return err
			}
			topic.ReplicationFactor--
		case topic.NumPartitions < 0, hasCode(err, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed):
			return forbid(fmt.Sprintf("the topic %s is missing and cannot be created (%v)", CursorTopic, err))
		case len(topic.Configs) > 1:
			topic.Configs = topic.Configs[:len(topic.Configs)-1]
		default:
			topic.NumPartitions, topic.ReplicationFactor = -1, -1
		}
	}
}

// checkFewerBrokers returns an error unless the cluster has fewer than n brokers, including those that are down. With
// ZooKeeper those get no new replicas, and show only among the replicas of other topics.
func (c *cluster) checkFewerBrokers(ctx context.Context, n int) error {
	response, err := await[*kmsg.MetadataResponse](ctx, c.ask(ctx, new(kmsg.MetadataRequest)))
	if err != nil {
		return err
	}
	brokers := map[int32]bool{}
	for _, b := range response.Brokers {
		brokers[b.NodeID] = true
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				brokers[id] = true
			}
		}
	}
	if len(brokers) >= n {
		return forbid(fmt.Sprintf("the topic %s is missing, and cannot get %d replicas while a broker is down", CursorTopic, n))
	}
	return nil
}

// createTopic asks the controller. With ZooKeeper no other broker creates topics.
func (c *cluster) createTopic(ctx context.Context, topic kmsg.CreateTopicsRequestTopic) error {
	request := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: int32(c.timeout.Milliseconds() * 3 / 4)}
	c.mu.Lock()
	controller := cmp.Or(c.controller, c.asked)
	c.mu.Unlock()
	response, err := await[*kmsg.CreateTopicsResponse](ctx, c.start(ctx, controller, request))
	if err != nil {
		return err
	}
	created, err := only(response.Topics)
	if err != nil {
		return err
	}
	return errorOf(created.ErrorCode, created.ErrorMessage)
}

// checkCompaction makes sure that retention deletes no cursor, if the user may ask.
func (c *cluster) checkCompaction(ctx context.Context) error {
	response, err := await[*kmsg.DescribeConfigsResponse](ctx, c.ask(ctx, &kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: CursorTopic, ConfigNames: []string{"cleanup.policy"}},
		},
	}))
	if errors.Is(err, errUnsupported) {
		return nil
	} else if err != nil {
		return err
	}
	for _, resource := range response.Resources {
		for _, setting := range resource.Configs {
			if setting.Name == "cleanup.policy" && setting.Value != nil && *setting.Value != "compact" {
				return forbid(fmt.Sprintf("the topic %s has cleanup.policy=%.40q instead of compact", CursorTopic, *setting.Value))
			}
		}
	}
	return nil
}

// fetch returns about maxBytes of batches from an offset on, committed or not, and at least one if there is any.
// Reading only committed ones would wait for the open transactions of other edges.
func (c *cluster) fetch(ctx context.Context, p partition, from int64, maxBytes int32) ([]kmsg.RecordBatch, error) {
	leader, err := c.leader(ctx, p)
	if err != nil {
		return nil, err
	}
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = p.index, from, maxBytes
	request := kmsg.NewPtrFetchRequest()
	request.MaxBytes, request.Topics = maxBytes, []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	response, err := await[*kmsg.FetchResponse](ctx, c.start(ctx, leader, request))
	if err != nil {
		return nil, c.failed(p, err)
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return nil, c.failed(p, cmp.Or(errorOf(response.ErrorCode, nil), errIncomplete))
	}
	fetched := &response.Topics[0].Partitions[0]
	if fetched.ErrorCode != 0 {
		return nil, c.failed(p, errorOf(fetched.ErrorCode, nil))
	}
	return splitBatches(fetched.RecordBatches)
}

// scan calls visit with the batches in [from, to) until that returns false. It begins with small fetches.
func (c *cluster) scan(ctx context.Context, p partition, from, to int64, visit func(*kmsg.RecordBatch) bool) error {
	for size := int32(4 << 10); from < to; size = min(16*size, fetchBytes) {
		batches, err := c.fetch(ctx, p, from, size)
		if err != nil {
			return err
		}
		began := from
		for i := range batches {
			b := &batches[i]
			if b.FirstOffset >= from && (b.FirstOffset >= to || !visit(b)) {
				return nil
			}
			from = max(from, b.FirstOffset+int64(b.LastOffsetDelta)+1)
		}
		if from == began {
			return c.failed(p, kerr.OffsetNotAvailable)
		}
	}
	return nil
}
