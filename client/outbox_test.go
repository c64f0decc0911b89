package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestOutboxKeepsOrderAndIDsThroughRefusals(t *testing.T) {
	synctest.Test(t, testOutboxKeepsOrderAndIDsThroughRefusals)
}

func testOutboxKeepsOrderAndIDsThroughRefusals(t *testing.T) {
	cluster, c, _ := consuming(t, 1, 1)
	var attempts atomic.Int32
	cluster.Control(protocol.SendMessageV2, func(clienttest.Request) clienttest.Verdict {
		switch attempts.Add(1) {
		case 1, 2:
			return clienttest.Refuse(protocol.ServiceNotAvailable, "restarting")
		case 4:
			return clienttest.Refuse(protocol.MessageIllegal, "never")
		}
		return clienttest.Verdict{}
	})
	var lost []string
	box := client.NewOutbox(producer(t, c, client.ProducerOptions{Retries: -1, Timeout: time.Minute}), client.OutboxOptions{
		Done: func(m *message.Message, _ client.SendResult, err error) {
			if err != nil {
				lost = append(lost, string(m.Body))
			}
		},
	})
	run(t, box.Run)
	var ids, got []string
	for m := textMessage("orders", "a"); m.Body[0] <= 'c'; m.Body[0]++ {
		r, err := box.Put(m)
		if err != nil || r.Level != protocol.LevelMemory {
			t.Fatalf("put: %+v, %v", r, err)
		}
		ids = append(ids, r.MessageID)
	}
	if err := box.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, m := range cluster.Broker("broker-a").Messages("orders", 0) {
		id, _ := m.Property(message.PropertyUniqueKey)
		got = append(got, string(m.Body), id)
	}
	if want := []string{"a", ids[0], "c", ids[2]}; !slices.Equal(got, want) || !slices.Equal(lost, []string{"b"}) {
		t.Errorf("stored are %v and lost %v, want %v and b", got, lost, want)
	}
}

func TestOutboxIsBoundedAndTellsWhatIsLeft(t *testing.T) {
	synctest.Test(t, testOutboxIsBoundedAndTellsWhatIsLeft)
}

func testOutboxIsBoundedAndTellsWhatIsLeft(t *testing.T) {
	_, _, p := consuming(t, 1, 1)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	m := textMessage("orders", strings.Repeat("x", 1000))
	for _, o := range []client.OutboxOptions{{Messages: 2}, {Bytes: 2500}} {
		var told []error
		o.Done = func(_ *message.Message, _ client.SendResult, err error) { told = append(told, err) }
		box := client.NewOutbox(p, o)
		for i, want := range []error{nil, nil, client.ErrOutboxFull} {
			if _, err := box.Put(m); !errors.Is(err, want) {
				t.Errorf("message %d: %v, want %v", i, err, want)
			}
		}
		if box.Flush(ended) == nil || box.Run(ended) == nil || box.Flush(t.Context()) == nil {
			t.Error("success, though nothing was sent")
		}
		if _, err := box.Put(m); err == nil || !slices.Equal(told, []error{client.ErrOutboxClosed, client.ErrOutboxClosed}) {
			t.Errorf("after the stop Put says %v, and Done has heard %v", err, told)
		}
	}
}
