package seed

import (
	"bytes"
	"fmt"
)

const retainedVersion = 1

// Retained describes the records that a leader has. It is encoded as
//
//	version | start | number of floors | per floor: topic | queue | offset
type Retained struct {
	Start  int64      // the leader has all records from this log offset on
	Floors []Position // the first offsets of the queues that begin before Start
}

// Encode returns the encoded description.
func (r Retained) Encode() []byte {
	b := appendInts(nil, retainedVersion, r.Start, int64(len(r.Floors)))
	for _, floor := range r.Floors {
		b = appendPosition(b, floor)
	}
	return b
}

// DecodeRetained decodes the result of Encode.
func DecodeRetained(data []byte) (Retained, error) {
	rest := bytes.NewReader(data)
	d := decoder{r: rest}
	d.integer("the version", retainedVersion, retainedVersion)
	r := Retained{Start: d.integer("the log's start", 0, MaxLogOffset)}
	for n := d.integer("the number of queues", 0, int64(len(data))); n > 0 && d.err == nil; n-- {
		r.Floors = append(r.Floors, d.position())
	}
	if rest.Len() > 0 {
		d.fail(fmt.Errorf("%d bytes follow its end", rest.Len()))
	}
	if d.err != nil {
		return Retained{}, fmt.Errorf("invalid description of retained records: %w", d.err)
	}
	return r, nil
}
