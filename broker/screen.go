package broker

// A Screen checks a message that a RocketMQ producer of the given group sends to topic. It
// appends the properties that may be stored to dst and returns the result, or returns the error
// that rejects the request. It is called concurrently and must not retain its arguments.
type Screen func(dst, group []byte, topic string, props []byte) ([]byte, error)
