package kafkatest

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/protocol/message"
)

const internalTopic = "__consumer_offsets"

func (c *Cluster) handle(broker int, request kmsg.Request) kmsg.Response {
	c.state.expire()
	response := request.ResponseKind()
	switch r := request.(type) {
	case *kmsg.ApiVersionsRequest:
		versions := response.(*kmsg.ApiVersionsResponse)
		for key := range kmsg.CreatePartitions.Int16() {
			versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: kmsg.RequestForKey(key).MaxVersion()})
		}
	case *kmsg.MetadataRequest:
		c.metadata(broker, r, response.(*kmsg.MetadataResponse))
	case *kmsg.CreateTopicsRequest:
		response.(*kmsg.CreateTopicsResponse).Topics = []kmsg.CreateTopicsResponseTopic{{ErrorCode: c.create(broker, &r.Topics[0])}}
	case *kmsg.DescribeConfigsRequest:
		policy := "delete"
		if c.state.topics[r.Resources[0].ResourceName].compacted {
			policy = "compact"
		}
		response.(*kmsg.DescribeConfigsResponse).Resources = []kmsg.DescribeConfigsResponseResource{
			{Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "cleanup.policy", Value: &policy}}},
		}
	case *kmsg.ProduceRequest:
		c.produce(broker, r, response.(*kmsg.ProduceResponse))
	case *kmsg.FetchRequest:
		response.(*kmsg.FetchResponse).Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{c.fetch(broker, &r.Topics[0])}}}
	case *kmsg.ListOffsetsRequest:
		wanted, listed := r.Topics[0].Partitions[0], kmsg.ListOffsetsResponseTopicPartition{}
		p, code := c.led(broker, kmsg.ListOffsets, partitionName{r.Topics[0].Topic, wanted.Partition})
		if listed.ErrorCode = code; code == 0 && wanted.Timestamp == -1 {
			listed.Offset = p.end
		} else if code == 0 && wanted.Timestamp == -3 {
			listed.Timestamp = -1
			for _, e := range p.entries {
				listed.Timestamp = max(listed.Timestamp, e.batch.MaxTimestamp)
			}
		}
		response.(*kmsg.ListOffsetsResponse).Topics = []kmsg.ListOffsetsResponseTopic{{Partitions: []kmsg.ListOffsetsResponseTopicPartition{listed}}}
	case *kmsg.FindCoordinatorRequest:
		found := response.(*kmsg.FindCoordinatorResponse)
		found.ErrorCode, found.Host, found.Port = c.hooked(kmsg.FindCoordinator, r.CoordinatorKey), c.o.Host, c.port(c.coordinator(broker, r.CoordinatorKey))
	case *kmsg.InitProducerIDRequest:
		c.initProducer(broker, r, response.(*kmsg.InitProducerIDResponse))
	case *kmsg.AddPartitionsToTxnRequest:
		c.addPartitions(broker, r, response.(*kmsg.AddPartitionsToTxnResponse))
	case *kmsg.EndTxnRequest:
		t, code := c.coordinated(broker, kmsg.EndTxn, r.TransactionalID, r.ProducerID, r.ProducerEpoch)
		switch {
		case code == 0 && t.partitions != nil:
			c.state.finish(t, r.Commit)
		case code == 0 && t.aborted == r.Commit:
			code = kerr.InvalidTxnState.Code
		case code == kerr.RequestTimedOut.Code && t.partitions != nil: // only the response fails
			c.state.finish(t, r.Commit)
		}
		response.(*kmsg.EndTxnResponse).ErrorCode = code
	default:
		c.t.Errorf("unexpected %T", request)
	}
	return response
}

func (c *Cluster) hooked(key kmsg.Key, name string) int16 {
	if c.hook == nil {
		return 0
	}
	return c.hook(key, name)
}

func (c *Cluster) port(broker int) int32 {
	_, text, _ := net.SplitHostPort(c.addresses[broker])
	port, _ := strconv.ParseInt(text, 10, 32)
	return int32(port)
}

func (c *Cluster) isStale(broker int) bool { return c.stale != nil && c.stale.id == broker }

// leader returns that of a partition, in the view of a broker.
func (c *Cluster) leader(broker int, index int32) int {
	leader := (int(index) + c.rotation) % Brokers
	if c.isStale(leader) && broker != leader {
		return (leader + 1) % Brokers
	}
	return leader
}

func (c *Cluster) coordinator(broker int, id string) int {
	return c.leader(broker, int32(crc32.ChecksumIEEE([]byte(id))>>8))
}

// led returns a partition that a broker leads, or an error code.
func (c *Cluster) led(broker int, key kmsg.Key, name partitionName) (*partition, int16) {
	p := c.state.partition(name)
	switch {
	case p == nil:
		return nil, kerr.UnknownTopicOrPartition.Code
	case c.leader(broker, name.index) != broker:
		return nil, kerr.NotLeaderForPartition.Code
	case c.isStale(broker) && key == kmsg.Produce:
		return nil, kerr.RequestTimedOut.Code
	}
	return p, c.hooked(key, name.topic)
}

// coordinated returns the transaction of a current producer, or an error code.
func (c *Cluster) coordinated(broker int, key kmsg.Key, id string, producerID int64, epoch int16) (*transaction, int16) {
	t := c.state.transactions[id]
	switch {
	case c.coordinator(broker, id) != broker, c.isStale(broker):
		return nil, kerr.NotCoordinator.Code
	case t == nil || t.producerID != producerID:
		return nil, kerr.InvalidProducerIDMapping.Code
	case t.epoch != epoch:
		return nil, kerr.ProducerFenced.Code
	}
	return t, c.hooked(key, id)
}

// controller is not the broker of Cluster.URL.
const controller = Brokers - 1

func (c *Cluster) metadata(broker int, r *kmsg.MetadataRequest, response *kmsg.MetadataResponse) {
	response.ClusterID = &c.o.ID
	response.ControllerID = controller
	var replicas []int32
	for id := range Brokers + c.o.Down {
		replicas = append(replicas, int32(id))
		if id < Brokers {
			response.Brokers = append(response.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(id), Host: c.o.Host, Port: c.port(id)})
		}
	}
	topics, epoch := c.state.topics, c.starts+int32(c.rotation)
	if c.isStale(broker) {
		topics = c.stale.topics
	} else if c.stale != nil {
		epoch++
	}
	if r.Topics == nil {
		for name := range topics {
			r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	for _, wanted := range r.Topics {
		name := *wanted.Topic
		described := kmsg.MetadataResponseTopic{Topic: &name, ErrorCode: c.hooked(kmsg.Metadata, name), IsInternal: name == internalTopic}
		t := topics[name]
		if t == nil {
			described.ErrorCode = cmp.Or(described.ErrorCode, kerr.UnknownTopicOrPartition.Code)
		}
		for i := int32(0); described.ErrorCode == 0 && int(i) < len(t.partitions); i++ {
			described.Partitions = append(described.Partitions, kmsg.MetadataResponseTopicPartition{
				Partition: i, Leader: int32(c.leader(broker, i)), LeaderEpoch: epoch, Replicas: replicas,
			})
		}
		response.Topics = append(response.Topics, described)
	}
}

func (c *Cluster) create(broker int, t *kmsg.CreateTopicsRequestTopic) int16 {
	if c.o.ZooKeeper && broker != controller {
		return kerr.NotController.Code
	} else if t.ReplicationFactor > Brokers {
		return kerr.InvalidReplicationFactor.Code
	}
	code := c.hooked(kmsg.CreateTopics, t.Topic)
	for _, setting := range t.Configs {
		code = cmp.Or(code, c.hooked(kmsg.CreateTopics, setting.Name))
	}
	if t.NumPartitions > 0 {
		code = cmp.Or(code, c.hooked(kmsg.CreateTopics, "num.partitions"))
	}
	if c.state.topics[t.Topic] != nil {
		return kerr.TopicAlreadyExists.Code
	} else if code == 0 {
		c.state.createTopic(t.Topic, max(t.NumPartitions, 1), slices.ContainsFunc(t.Configs, func(s kmsg.CreateTopicsRequestTopicConfig) bool {
			return s.Name == "cleanup.policy" && *s.Value == "compact"
		}))
		c.state.topics[t.Topic].replicas = t.ReplicationFactor
	}
	return code
}

func (c *Cluster) initProducer(broker int, r *kmsg.InitProducerIDRequest, response *kmsg.InitProducerIDResponse) {
	if r.TransactionalID == nil {
		response.ErrorCode = c.hooked(kmsg.InitProducerID, "")
		if response.ErrorCode == 0 {
			c.state.producers++
			response.ProducerID, response.ProducerEpoch = c.state.producers, 0
		}
		return
	}
	id := *r.TransactionalID
	t := c.state.transactions[id]
	switch response.ErrorCode = c.hooked(kmsg.InitProducerID, id); {
	case response.ErrorCode != 0:
	case c.coordinator(broker, id) != broker, c.isStale(broker):
		response.ErrorCode = kerr.NotCoordinator.Code
	case t != nil && t.partitions != nil:
		c.state.fence(t)
		response.ErrorCode = kerr.ConcurrentTransactions.Code
	default:
		if t == nil {
			c.state.producers++
			t = &transaction{producerID: c.state.producers, epoch: -1}
			c.state.transactions[id] = t
		}
		t.epoch, t.aborted = t.epoch+1, false
		t.timeout = time.Duration(r.TransactionTimeoutMillis) * time.Millisecond
		response.ProducerID, response.ProducerEpoch = t.producerID, t.epoch
	}
}

func (c *Cluster) addPartitions(broker int, r *kmsg.AddPartitionsToTxnRequest, response *kmsg.AddPartitionsToTxnResponse) {
	t, code := c.coordinated(broker, kmsg.AddPartitionsToTxn, r.TransactionalID, r.ProducerID, r.ProducerEpoch)
	var names []partitionName
	failures := map[string]int16{}
	for _, wanted := range r.Topics {
		for _, index := range wanted.Partitions {
			names = append(names, partitionName{wanted.Topic, index})
			if c.state.partition(partitionName{wanted.Topic, index}) == nil {
				failures[wanted.Topic] = kerr.UnknownTopicOrPartition.Code
			}
		}
		if failures[wanted.Topic] = cmp.Or(failures[wanted.Topic], c.hooked(kmsg.AddPartitionsToTxn, wanted.Topic)); failures[wanted.Topic] != 0 {
			code = kerr.OperationNotAttempted.Code
		}
	}
	for _, name := range names {
		response.Topics = append(response.Topics, kmsg.AddPartitionsToTxnResponseTopic{
			Topic: name.topic, Partitions: []kmsg.AddPartitionsToTxnResponseTopicPartition{{Partition: name.index, ErrorCode: cmp.Or(failures[name.topic], code)}},
		})
		if code == 0 && !slices.Contains(t.partitions, name) {
			if t.partitions == nil {
				t.began = time.Now()
			}
			t.partitions = append(t.partitions, name)
		}
	}
}

func (c *Cluster) produce(broker int, r *kmsg.ProduceRequest, response *kmsg.ProduceResponse) {
	response.ThrottleMillis = int32(c.o.Throttle.Milliseconds())
	for _, t := range r.Topics {
		results := kmsg.ProduceResponseTopic{Topic: t.Topic}
		for _, sent := range t.Partitions {
			result := kmsg.ProduceResponseTopicPartition{Partition: sent.Partition, BaseOffset: -1}
			result.ErrorCode = c.store(broker, r.TransactionID, partitionName{t.Topic, sent.Partition}, sent.Records, &result)
			results.Partitions = append(results.Partitions, result)
		}
		response.Topics = append(response.Topics, results)
	}
}

func (c *Cluster) store(broker int, id *string, name partitionName, raw []byte, result *kmsg.ProduceResponseTopicPartition) int16 {
	p, code := c.led(broker, kmsg.Produce, name)
	if code != 0 && code != kerr.NotEnoughReplicasAfterAppend.Code {
		return code
	}
	e, ok := decode(raw)
	if !ok || e.open != (id != nil) {
		c.t.Errorf("%v got a malformed batch", name)
		return kerr.CorruptMessage.Code
	}
	if name.topic == internalTopic {
		return kerr.InvalidTopicException.Code
	} else if c.refusesTime(e.batch.MaxTimestamp, result) {
		return kerr.InvalidTimestamp.Code
	}
	oversized := func(r kmsg.Record) bool { return c.o.LimitPlain && len(r.Value) > c.o.MaxBytes }
	if c.o.MaxBytes > 0 && (len(raw) > c.o.MaxBytes || slices.ContainsFunc(e.records, oversized)) {
		return kerr.MessageTooLarge.Code
	}
	if i := slices.IndexFunc(e.records, func(r kmsg.Record) bool { return r.Key == nil }); i >= 0 && c.state.topics[name.topic].compacted {
		result.ErrorRecords = []kmsg.ProduceResponseTopicPartitionErrorRecord{{RelativeOffset: int32(i), ErrorMessage: new("no key")}}
		return kerr.InvalidRecord.Code
	}
	if b := &e.batch; e.open {
		t := c.state.transactions[*id]
		last, known := p.writers[b.ProducerID]
		switch {
		case t == nil || t.producerID != b.ProducerID || t.epoch != b.ProducerEpoch:
			return kerr.InvalidProducerEpoch.Code
		case !slices.Contains(t.partitions, name):
			return kerr.InvalidTxnState.Code
		case known && last.epoch == b.ProducerEpoch && last.sequence != b.FirstSequence, known && last.epoch != b.ProducerEpoch && b.FirstSequence != 0:
			return kerr.OutOfOrderSequenceNumber.Code
		}
		p.writers[b.ProducerID] = writer{epoch: b.ProducerEpoch, sequence: b.FirstSequence + b.NumRecords}
	} else if b.ProducerID >= 0 {
		switch last, known := p.writers[b.ProducerID]; {
		case known && last.first == b.FirstSequence && last.sequence == b.FirstSequence+b.NumRecords:
			result.BaseOffset = last.offset
			return code
		case known && last.sequence != b.FirstSequence:
			return kerr.OutOfOrderSequenceNumber.Code
		}
		p.writers[b.ProducerID] = writer{sequence: b.FirstSequence + b.NumRecords, first: b.FirstSequence, offset: p.end}
	}
	result.BaseOffset = p.end
	p.append(e)
	return code
}

// refusesTime checks a timestamp. The bounds that it names overflow as Kafka's do.
func (c *Cluster) refusesTime(timestamp int64, result *kmsg.ProduceResponseTopicPartition) bool {
	k := c.clock
	now := time.Now().Add(k.Ahead).UnixMilli()
	if timestamp == -1 || k.Before == 0 && k.After == 0 || now-timestamp <= k.Before && timestamp-now <= k.After {
		return false
	}
	if !k.Terse {
		text := fmt.Sprintf("Timestamp %d of message with offset 0 is out of range. The timestamp should be within [%d, %d]", timestamp, now-k.Before, now+k.After)
		result.ErrorRecords = []kmsg.ProduceResponseTopicPartitionErrorRecord{{ErrorMessage: &text}}
	}
	return true
}

func decode(raw []byte) (e entry, ok bool) {
	if e.batch.ReadFrom(raw) != nil || !bytes.Equal(e.appendTo(nil), raw) {
		return e, false
	}
	flags := [8]message.SysFlag{3: message.Compressed | message.CompressionLZ4, 4: message.Compressed | message.CompressionZstd}
	plain, err := message.Decompress(flags[e.batch.Attributes&7], e.batch.Records, 64<<20)
	e.records, ok = splitRecords(plain)
	e.open = e.batch.Attributes&transactionalFlag != 0
	return e, ok && err == nil && len(e.records) == int(e.batch.NumRecords)
}

func (c *Cluster) fetch(broker int, t *kmsg.FetchRequestTopic) (result kmsg.FetchResponseTopicPartition) {
	wanted := t.Partitions[0]
	p, code := c.led(broker, kmsg.Fetch, partitionName{t.Topic, wanted.Partition})
	if code == 0 && wanted.FetchOffset > p.end {
		code = kerr.OffsetOutOfRange.Code
	}
	if result.ErrorCode = code; code != 0 {
		return result
	}
	limit := int(wanted.PartitionMaxBytes)
	for i := 0; i < len(p.entries) && len(result.RecordBatches) < limit; i++ {
		if e := &p.entries[i]; e.batch.FirstOffset+int64(e.batch.NumRecords) > wanted.FetchOffset {
			first := result.RecordBatches == nil
			if result.RecordBatches = e.appendTo(result.RecordBatches); !first { // only the first batch is always whole
				result.RecordBatches = result.RecordBatches[:min(len(result.RecordBatches), limit)]
			}
		}
	}
	c.fetched += len(result.RecordBatches)
	return result
}
