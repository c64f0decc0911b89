package forward

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

func TestFormerPositionsAreBoundedAndFollowARewind(t *testing.T) {
	var p Position
	for i := range int64(10) {
		p.MoveTo(uint32(i+1), 0, 10*i)
		p.Advance([]Slot{{Offset: 10*i + 9, Sequence: 7, Status: Stored, Tracked: true}})
	}
	if len(p.former) != maxFormer {
		t.Fatalf("%d former positions", len(p.former))
	}
	p.MoveTo(9, 0, 85) // which has had the offsets 80 to 90
	p.Advance([]Slot{{Offset: 85, Sequence: 8, Status: Stored, Tracked: true}})
	if later, all := p.Truncate(7), p.Truncate(0); later != 85 || all != 80 {
		t.Errorf("lost from %d and %d, want 85 and 80", later, all)
	}
}

// For every surviving sequence, the marks lead to an offset at or before the first lost message, and
// not much before it.
func TestMarksBoundWhatIsSentAgain(t *testing.T) {
	random, p := rand.New(rand.NewPCG(1, 0)), Position{Destination: 1}
	var all []Slot
	for offset, sequence := int64(0), uint64(0); len(all) < 20000; {
		from := len(all)
		sequence += uint64(random.IntN(3) * 50)
		for range 1 + random.IntN(40) {
			offset, sequence = offset+1+int64(random.IntN(50)/49), sequence+1
			all = append(all, Slot{Offset: offset, Sequence: sequence, Status: Stored, Tracked: true})
		}
		p.Advance(all[from:])
	}
	for i, lost := range all {
		copied := DecodePosition(p.Encode())
		from, end := copied.Truncate(lost.Sequence-1), all[len(all)-1].Offset+1
		if from > lost.Offset || end-from > 4*(end-lost.Offset)+100 {
			t.Fatalf("message %d at offset %d of %d is lost: sending again from %d", i, lost.Offset, end, from)
		}
	}
}

func FuzzDecodePosition(f *testing.F) {
	f.Add((&Position{Destination: 1, Stream: 2, Start: 3, Marks: []Span{{10, 7, 7}, {20, 90, 0}}}).Encode())
	f.Add((&Position{Destination: 1, former: []Position{{Destination: 2, Marks: []Span{{10, 7, 7}}}}}).Encode())
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		p := DecodePosition(text)
		if again := DecodePosition(p.Encode()); !reflect.DeepEqual(p, again) {
			t.Fatalf("%+v became %+v", p, again)
		}
		p.Advance([]Slot{{Offset: 5, Sequence: 1 << 40, Status: Stored, Tracked: true}})
		p.Truncate(5)
	})
}

func TestPositionSkipsFilteredAndRepeatedMessages(t *testing.T) {
	var p Position
	p.addRequest(offsets(0, 4), 4)
	p.addRequest(slices.Concat(offsets(4, 6), offsets(8, 10)), 8)
	p.addRequest(offsets(8, 10), 10)
	p.addRequest(offsets(9, 12), 13)
	for _, c := range []struct {
		intact uint64
		from   int64
	}{{13, 12}, {12, 11}, {11, 10}, {8, 10}, {7, 9}, {5, 4}, {2, 2}, {0, 0}} {
		if from := p.Truncate(c.intact); from != c.from {
			t.Errorf("with %d messages intact the loss starts at %d, want %d", c.intact, from, c.from)
		}
	}
}

// offsets returns empty messages with the queue offsets [from, to).
func offsets(from, to int64) (ms []message.Message) {
	for ; from < to; from++ {
		ms = append(ms, message.Message{QueueOffset: from})
	}
	return ms
}
