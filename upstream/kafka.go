package upstream

import "github.com/sluicemq/sluice/upstream/kafka"

// KafkaOptions configure a Kafka sender. Only URL is required.
type KafkaOptions = kafka.Options

// NewKafka returns a sender to a Kafka cluster. It opens no connection. docs/upstreams/kafka.md says what it promises.
func NewKafka(o KafkaOptions) (Pipeliner, error) { return wrap(kafka.New(o)) }
