package postgres

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// start runs a driver of the edge shop-1 with the saved notes.
func start(t *testing.T, notes *forwardtest.NoteStore, o Options) *Driver {
	t.Helper()
	d, err := New(o)
	fixture.Must(t, err)
	d.UseLedger(notes.Open("shop-1"))
	forwardtest.Run(t, d)
	return d
}

// readings returns messages whose bodies are {"n": OFFSET}.
func readings(from, to int) []message.Message {
	ms := forwardtest.Spooled(from, to)
	for i := range ms {
		ms[i].Body = fmt.Appendf(nil, `{"n": %d}`, from+i)
	}
	return ms
}

// deliver sends ms as a forwarder does, and returns the offsets of those that are rejected. Any other error ends the test.
func deliver(t *testing.T, d *Driver, ms []message.Message) (rejected []int64) {
	t.Helper()
	for len(ms) > 0 {
		accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
		if ms = ms[accepted:]; forward.Rejection(err) != nil {
			rejected, ms = append(rejected, ms[0].QueueOffset), ms[1:]
		} else {
			fixture.Must(t, err)
		}
	}
	return rejected
}

// outage requires that ms wait, and returns the cause.
func outage(t *testing.T, d *Driver, ms []message.Message) string {
	t.Helper()
	accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
	if accepted > 0 || !errors.Is(err, forward.ErrUnavailable) {
		t.Fatalf("accepted %d messages with the error %v, want an outage", accepted, err)
	}
	return err.Error()
}

func requireEqual[T comparable](t *testing.T, got []T, want ...T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got  %v\nwant %v", got, want)
	}
}
