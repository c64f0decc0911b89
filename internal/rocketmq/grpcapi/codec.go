package grpcapi

import (
	"fmt"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
)

// maxSendFields bounds what decoding a send allocates: a field of two bytes can become a struct of a hundred.
// It allows batches of about 2,000 messages.
const maxSendFields = 32 << 10

// A wireMessage is a message of package rmqv2.
type wireMessage interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

// codec is package grpc's codec for wireMessages.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(wireMessage)
	if !ok {
		return nil, fmt.Errorf("cannot encode a %T", v)
	}
	data, err := m.MarshalVT()
	return mem.BufferSlice{mem.SliceBuffer(data)}, err
}

func (codec) Unmarshal(parts mem.BufferSlice, v any) error {
	m, ok := v.(wireMessage)
	if !ok {
		return fmt.Errorf("cannot decode a %T", v)
	}
	var data []byte
	if len(parts) == 1 {
		data = parts[0].ReadOnlyData()
	} else {
		data = parts.Materialize()
	}
	if _, send := m.(*rmqv2.SendMessageRequest); send && len(data) > 2*maxSendFields && countFields(data, sendNesting) > maxSendFields {
		return fmt.Errorf("it has more than %d fields; send fewer messages at once", maxSendFields)
	}
	return m.UnmarshalVT(data)
}

// sendNesting are the numbers of the fields that lead from a send to its messages, and on to their system properties.
var sendNesting = []protowire.Number{1, 3}

// countFields counts the fields of an encoded message, and of those along a path of nested ones. It stops at damage.
func countFields(data []byte, path []protowire.Number) (count int) {
	for len(data) > 0 {
		number, kind, tag := protowire.ConsumeTag(data)
		if tag < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(number, kind, data[tag:])
		if size < 0 {
			break
		}
		if count++; len(path) > 0 && number == path[0] && kind == protowire.BytesType {
			nested, _ := protowire.ConsumeBytes(data[tag:])
			count += countFields(nested, path[1:])
		}
		data = data[tag+size:]
	}
	return count
}
