package ingest

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

// sink stores nothing and says which queues were asked for.
type sink struct{ Engine }

func (sink) Put(_ context.Context, _ string, _ netip.AddrPort, messages []message.Message) (stored []broker.PutResult, _ error) {
	for _, m := range messages {
		stored = append(stored, Stored{QueueID: m.QueueID})
	}
	return stored, nil
}

func open(t *testing.T, s DoorSettings) (*Path, *Door) {
	p, err := New(Options{
		Engine: sink{}, Settings: Settings{"d": s},
		Queues: func(string) int { return 16 }, OrderingKey: func(string) (string, bodyfield.Path) { return "airport", "" },
	})
	if err != nil {
		t.Fatal(err)
	}
	return p, p.Door("d")
}

func host(n int) Client {
	return Client{Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), 1)}
}

// wantPassing sends messages of 100 bytes until one is refused.
func wantPassing(t *testing.T, d *Door, c Client, want int) {
	t.Helper()
	for n := 0; n <= want; n++ {
		_, err := d.Put(t.Context(), c, "t", []Message{{Body: make([]byte, 100)}})
		if (RetryAfter(err) > 0) != (n == want) || Permanent(err) {
			t.Fatalf("%d are to pass; number %d: %v", want, n+1, err)
		}
	}
}

func TestQueueIsChosenByTheStreamsKey(t *testing.T) {
	_, d := open(t, DoorSettings{})
	got, err := d.Put(t.Context(), Client{}, "t", []Message{{OrderingKey: "SFO", Properties: []Property{{"airport", "JFK"}}}, {OrderingKey: "SFO"}, {}})
	if want := []Stored{{QueueID: 15}, {QueueID: 12}, {QueueID: -1}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v (%v), want %v", got, err, want)
	}
}

func TestRatesOfClientsAndOfTheDoor(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := DoorSettings{Limits: Limits{Door: Rate{Bytes: 2500}, Client: Rate{Messages: 10}}}
		p, d := open(t, s)
		time.Sleep(time.Hour) // saves up no more than a second does
		wantPassing(t, d, host(1), 10)
		wantPassing(t, d, Client{Addr: host(1).Addr, User: "made up"}, 0)
		wantPassing(t, d, host(2), 10)
		wantPassing(t, d, host(3), 5)
		got := p.Status()[0]
		if want := (DoorStatus{Name: "d", Messages: 25, Bytes: 2500, Limited: 4, producers: got.producers}); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
		if found := got.Problems(); len(found) != 1 || found[0].Kind != limitReached {
			t.Errorf("problems %v", found)
		}
		p.Apply(Settings{"d": s})
		time.Sleep(time.Second / 2)
		wantPassing(t, d, host(1), 5)
		s.Users = map[string]User{"fast": {"p", Rate{Messages: 20}}}
		p.Apply(Settings{"d": s})
		wantPassing(t, d, Client{User: "fast", Password: "p"}, 20)
	})
}

func TestBatchAboveTheRatePassesAndIsPaidFor(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		_, d := open(t, DoorSettings{Limits: Limits{Door: Rate{Messages: 10}}})
		_, first := d.Put(t.Context(), host(1), "t", make([]Message, 100))
		_, second := d.Put(t.Context(), host(1), "t", make([]Message, 100))
		if first != nil || RetryAfter(second).Round(time.Second) != 9*time.Second {
			t.Fatalf("%v, then %v", first, second)
		}
		time.Sleep(RetryAfter(second))
		wantPassing(t, d, host(1), 1)
	})
}

func TestTableOfClientsIsBoundedAndForgetsNoDebt(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		_, d := open(t, DoorSettings{Limits: Limits{Client: Rate{Messages: 1}}})
		if _, err := d.Put(t.Context(), host(0), "t", make([]Message, 100)); err != nil {
			t.Fatal(err)
		}
		for n := range maxClients {
			wantPassing(t, d, host(1+n), 1)
		}
		wantPassing(t, d, host(5000), 0) // shares with the last
		time.Sleep(time.Second)
		wantPassing(t, d, host(5000), 1)
		wantPassing(t, d, host(5001), 1)
		wantPassing(t, d, host(0), 0)
	})
}

func TestDoorKnowsItsUsers(t *testing.T) {
	_, d := open(t, DoorSettings{Users: map[string]User{"app": {Password: "p"}, "unchecked": {}}})
	for c, want := range map[Client]bool{
		{User: "app", Password: "p"}: true, {Trusted: true}: true,
		{}: false, {User: "app"}: false, {User: "other", Password: "p"}: false, {User: "unchecked"}: false,
	} {
		if _, err := d.Put(t.Context(), c, "t", []Message{{}}); (err == nil) != want || Unauthenticated(err) == want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
