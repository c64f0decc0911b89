package seed

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
)

// content is a decoded seed.
type content struct {
	header  Header
	files   []held.File
	records [][][]byte // by file
	trailer Trailer
}

func (c content) encode(t testing.TB) []byte {
	var out bytes.Buffer
	var err error
	w := NewWriter(&out, c.header)
	for i, f := range c.files {
		err = errors.Join(err, w.BeginFile(f))
		for _, record := range c.records[i] {
			err = errors.Join(err, w.Record(record))
		}
	}
	if err = errors.Join(err, w.Finish(c.trailer)); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func decode(data []byte) (c content, err error) {
	r, err := NewReader(bytes.NewReader(data))
	if err != nil {
		return c, err
	}
	c.header = r.Header
	c.trailer, err = r.Read(func(f held.File, source held.Source) error {
		var records [][]byte
		err := source(func(v *message.View) bool {
			records = append(records, bytes.Clone(v.Bytes()))
			return true
		})
		c.files, c.records = append(c.files, f), append(c.records, records)
		return err
	})
	return c, err
}

func example(t testing.TB) content {
	record, err := message.AppendRecord(nil, &message.Message{Topic: "T", Body: []byte("body"), PhysicalOffset: 100}, false)
	if err != nil {
		t.Fatal(err)
	}
	return content{
		header: Header{SegmentBytes: 16 << 10, CRCFrom: 1000, Packed: true},
		files:  []held.File{{To: 16 << 10, Bytes: int64(len(record))}}, records: [][][]byte{{record}},
		trailer: Trailer{Start: 32 << 10, StoreTime: 5, Tombstones: map[string]int64{"U": 7}, Queues: []Bounds{{Position{"T", 3, 1}, 2}}},
	}
}

func TestEveryDamageIsNoticed(t *testing.T) {
	want := example(t)
	data := want.encode(t)
	if got, err := decode(data); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("decoded %+v, want %+v: %v", got, want, err)
	}
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 1 << (i % 8)
		for _, bad := range [][]byte{flipped, data[:i]} {
			if _, err := decode(bad); err == nil {
				t.Errorf("a seed that is changed or cut at byte %d is accepted", i)
			}
		}
	}
}

func FuzzSeed(f *testing.F) {
	f.Add(example(f).encode(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := decode(data)
		if err != nil {
			return
		}
		if again, err := decode(c.encode(t)); err != nil || !reflect.DeepEqual(again, c) {
			t.Errorf("%+v is decoded as %+v: %v", c, again, err)
		}
	})
}

func FuzzRetained(f *testing.F) {
	f.Add(Retained{Start: 1 << 40, Floors: []Position{{"T", 3, 1}, {"%LMQ%a", 0, 1 << 33}}}.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := DecodeRetained(data)
		if err != nil {
			return
		}
		if again, err := DecodeRetained(r.Encode()); err != nil || !reflect.DeepEqual(again, r) || r.Start < 0 {
			t.Errorf("%+v is decoded as %+v: %v", r, again, err)
		}
	})
}
