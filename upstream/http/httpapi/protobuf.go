package httpapi

import "google.golang.org/protobuf/encoding/protowire"

// A field is a part of a protobuf message. It has the value that fits its wire type.
type field struct {
	number  protowire.Number
	bytes   []byte
	integer uint64
	raw     []byte // its whole encoding
}

// eachField visits the fields of a message, and reports whether that is well-formed.
func eachField(data []byte, visit func(field)) bool {
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return false
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		f := field{number: number, raw: data[:size]}
		switch kind {
		case protowire.BytesType:
			f.bytes, _ = protowire.ConsumeBytes(data[tagSize:])
		case protowire.VarintType:
			f.integer, _ = protowire.ConsumeVarint(data[tagSize:])
		case protowire.Fixed64Type:
			f.integer, _ = protowire.ConsumeFixed64(data[tagSize:])
		}
		visit(f)
		data = data[size:]
	}
	return true
}

// findField returns the last field with a number, or the zero value.
func findField(data []byte, number protowire.Number) (found field) {
	eachField(data, func(f field) {
		if f.number == number {
			found = f
		}
	})
	return found
}

func appendField(dst []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, number, protowire.BytesType), value)
}
