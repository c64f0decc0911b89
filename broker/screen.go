package broker

import "slices"

// A Screen checks a message that a RocketMQ producer of the given group sends to topic. It
// appends the properties that may be stored to dst and returns the result, or returns the error
// that rejects the request. It is called concurrently and must not retain its arguments.
type Screen func(dst, group []byte, topic string, props []byte) ([]byte, error)

// screened returns the properties of one message as the Screen leaves them. The result is valid
// until the next request.
func (s *sendStream) screened(topic string, props []byte) ([]byte, error) {
	if s.screen == nil {
		return props, nil
	}
	from := len(s.kept)
	kept, err := s.screen(s.kept, s.header.ProducerGroup, topic, props)
	if err != nil {
		return nil, err
	}
	s.kept = kept
	return slices.Clip(kept[from:]), nil
}
