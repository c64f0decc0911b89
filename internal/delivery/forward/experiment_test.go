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
	open  bool
	vague bool // its refusals are not definite
	slots []Slot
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
	if !g.open {
		Mark(g.slots, Refused)
		return len(g.slots), &SuspectError{Err: errRefused, Definite: !g.vague}
	}
	Mark(g.slots, Stored)
	return len(g.slots), nil
}

func TestWithoutProbesOneWitnessBlamesNothing(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		g := new(gate)
		core := New(g, nil)
		core.UseSettings("gate")
		send := func(queue int) error {
			g.open = queue > 0
			return core.Start(t.Context(), Batch{Source: Source{Queue: queue}, Messages: make([]message.Message, 1)}).Wait().Err
		}
		for witnesses := range 3 {
			_ = send(witnesses)
			rejected := false
			for range 60 {
				time.Sleep(time.Second)
				rejected = rejected || Rejection(send(0)) != nil
			}
			if rejected != (witnesses == 2) {
				t.Errorf("rejected after %d witnesses: %t", witnesses, rejected)
			}
		}
	})
}

// The outage ends with a message that has failed and then passes, so its code is distrusted.
func TestOutageDoesNotProlongTheReplayOfADeadLetter(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		g := &gate{vague: true}
		core := New(g, nil)
		core.UseSettings("gate")
		send := func(track int) error {
			time.Sleep(time.Second)
			return core.Start(t.Context(), Batch{Source: Source{Track: track}, Messages: make([]message.Message, 1)}).Wait().Err
		}
		for range 20 {
			_ = send(0)
		}
		g.open = true
		if err := send(0); err != nil {
			t.Fatal(err)
		}
		g.open = false
		const replayTrack = 2
		attempts := 1
		for Rejection(send(replayTrack)) == nil && attempts < 100 {
			attempts++
		}
		if want := 1 + int(vagueStandard.patience.Seconds()); attempts != want {
			t.Errorf("the dead letter is refused again after %d attempts, want %d", attempts, want)
		}
	})
}
