package sdk_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errNotNow = errors.New("not now")

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pass lets virtual time go by, and waits for what was due at its end.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

func producer(t *testing.T, c *client.Client, o client.ProducerOptions) *client.Producer {
	t.Helper()
	o.Group = "producers"
	p, err := client.NewProducer(c, o)
	mustSucceed(t, err)
	return p
}

func textMessage(topic, body string) *message.Message {
	return &message.Message{Topic: topic, Body: []byte(body)}
}
