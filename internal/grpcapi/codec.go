package grpcapi

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
)

// maxSendFields bounds what decoding a send allocates: a field of two bytes can become a struct of a hundred.
// It allows batches of about 2,000 messages.
const maxSendFields = 32 << 10

// A wireMessage is a message of package rmqv2.
type wireMessage interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// codec is the connect.Codec of wireMessages. Package connect passes it bytes.Buffers, which it uses in place.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) MarshalWrite(_ context.Context, dst io.Writer, msg any) error {
	m, ok := msg.(wireMessage)
	if !ok {
		return fmt.Errorf("cannot encode a %T", msg)
	}
	var data []byte
	size := m.SizeVT()
	if buffer, ok := dst.(*bytes.Buffer); ok {
		buffer.Grow(size)
		data = buffer.AvailableBuffer()[:size]
	} else {
		data = make([]byte, size)
	}
	if _, err := m.MarshalToSizedBufferVT(data); err != nil {
		return err
	}
	_, err := dst.Write(data)
	return err
}

func (codec) UnmarshalRead(_ context.Context, src io.Reader, msg any) (err error) {
	m, ok := msg.(wireMessage)
	if !ok {
		return fmt.Errorf("cannot decode a %T", msg)
	}
	var data []byte
	if buffer, ok := src.(*bytes.Buffer); ok {
		data = buffer.Next(buffer.Len())
	} else if data, err = io.ReadAll(src); err != nil {
		return err
	}
	if _, send := m.(*rmqv2.SendMessageRequest); send && len(data) > 2*maxSendFields && countFields(data, sendNesting) > maxSendFields {
		return fmt.Errorf("the request has more than %d fields; send fewer messages at once", maxSendFields)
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
