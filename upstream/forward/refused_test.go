package forward

import (
	"context"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

// A gate is a driver without probes that refuses all messages unless it is open. It takes one batch at a time.
type gate struct {
	open   bool
	vague  bool // its refusals are not definite
	closes bool // it refuses by closing the connection
	slots  []Slot
}

func (g *gate) Serve(context.Context) error               { return nil }
func (g *gate) Open(context.Context, *Transfer) Publisher { return g }
func (g *gate) Connect([]message.Message) (Caps, error)   { return Caps{Dedup: DedupNone}, nil }
func (g *gate) Close()                                    {}
func (g *gate) Explain(err error) error                   { return err }
func (g *gate) Wait()                                     {}
func (g *gate) Settle() Response                          { return Response{} }

func (g *gate) Prepare(_ []message.Message, slots []Slot) (Request, error) {
	g.slots = slots
	return g, nil
}

func (g *gate) Send() (int, error) {
	if !g.open && g.closes {
		Mark(g.slots, Unknown)
		return len(g.slots), &ClosedError{Err: errRefused, Tried: true}
	}
	if !g.open {
		Mark(g.slots, Refused)
		return len(g.slots), &SuspectError{Err: errRefused, Definite: !g.vague}
	}
	Mark(g.slots, Stored)
	return len(g.slots), nil
}

func TestWithoutProbesAnotherQueueIsTheWitness(t *testing.T) {
	for name, c := range map[string]struct {
		witness   Batch
		ownSeries bool
		rejected  bool
	}{
		"of the topic":      {witness: Batch{Source: Source{Queue: 1}}, rejected: true},
		"of another topic":  {witness: Batch{Source: Source{Topic: "other"}}},
		"of another series": {witness: Batch{Source: Source{Queue: 1}, OwnSeries: true}},
		"beside a series":   {witness: Batch{Source: Source{Queue: 1}}, ownSeries: true},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			g := new(gate)
			core := New(g, nil)
			core.UseSettings("gate")
			send := func(b Batch, open bool) error {
				g.open, b.Messages = open, make([]message.Message, 1)
				return core.Start(t.Context(), b).Wait().Err
			}
			rejected := false
			for second := range 120 {
				time.Sleep(time.Second)
				if second == 60 && (rejected || send(c.witness, true) != nil) {
					t.Fatalf("%s: the message is rejected without a witness, or that has failed", name)
				}
				rejected = rejected || Rejection(send(Batch{OwnSeries: c.ownSeries}, false)) != nil
			}
			if rejected != c.rejected {
				t.Errorf("after a witness %s, rejected: %t", name, rejected)
			}
		})
	}
}

// The first two closes may be another message's fault, and the third is that of a trial.
func TestMessageThatPassesAfterItsTrialIsNoWitness(t *testing.T) {
	for closes, want := range map[int]bool{0: true, 1: true, 3: false} {
		fixture.Bubble(t, func(t *testing.T) {
			g := &gate{closes: true}
			core := New(g, nil)
			core.UseSettings("gate")
			send := func(queue int, offset int64, open bool) error {
				g.open = open
				b := Batch{Source: Source{Queue: queue}, Messages: []message.Message{{QueueOffset: offset}}}
				return core.Start(t.Context(), b).Wait().Err
			}
			for range closes {
				if send(1, 0, false) == nil {
					t.Fatal("a closed gate has accepted a message")
				}
			}
			rejected := false
			for second := range int64(25) {
				time.Sleep(time.Second)
				err := send(1, second, true)
				if err != nil {
					t.Fatal(err)
				}
				rejected = rejected || Rejection(send(0, 0, false)) != nil
			}
			if rejected != want {
				t.Errorf("after %d closes in the other queue, rejected: %t", closes, rejected)
			}
		})
	}
}

func TestAttemptsOfADeadLetter(t *testing.T) {
	const replayTrack = 2
	for name, c := range map[string]struct {
		vague, once bool
		want        int
	}{
		"a definite refusal": {want: 1}, "a vague one": {vague: true, want: 11}, "a trial": {vague: true, once: true, want: 1},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			core := New(&gate{vague: c.vague}, nil)
			core.UseSettings("gate")
			attempts := 1
			b := Batch{Source: Source{Track: replayTrack}, Messages: make([]message.Message, 1), Once: c.once}
			for ; Rejection(core.Start(t.Context(), b).Wait().Err) == nil && attempts < 100; attempts++ {
				time.Sleep(time.Second)
			}
			if attempts != c.want {
				t.Errorf("%s takes %d attempts, want %d", name, attempts, c.want)
			}
		})
	}
}
