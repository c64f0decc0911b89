package sdk_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// startRequest sends a request in the background. The returned function waits for its outcome.
func startRequest(t *testing.T, p *client.Producer, body string, timeout time.Duration) func() (*client.Message, error) {
	var reply *client.Message
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		var err error
		reply, err = p.Request(ctx, textMessage("orders", body))
		done <- err
	}()
	synctest.Wait()
	return func() (*client.Message, error) {
		err := <-done
		return reply, err
	}
}

func TestRepliesReachTheirRequestsAcrossABrokerRestart(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := newSendSite(t)
		requester, replier := site.producer("requester", nil), site.producer("replier", nil)
		outcomes := map[string]func() (*client.Message, error){}
		for _, body := range []string{"a", "b"} {
			outcomes[body] = startRequest(t, requester, body, 20*time.Second)
		}
		requests := site.visible()
		site.broker.Stop()
		time.Sleep(5 * time.Second)
		site.startBroker()
		time.Sleep(100 * time.Millisecond)
		for _, i := range []int{1, 0} {
			large := strings.Repeat(string(requests[i].Body), 10_000)
			if err := replier.Reply(t.Context(), requests[i], []byte(large), client.WithTag("answer")); err != nil {
				t.Fatal(err)
			}
		}
		for body, outcome := range outcomes {
			if reply, err := outcome(); err != nil || string(reply.Body) != strings.Repeat(body, 10_000) || reply.Tag() != "answer" {
				t.Errorf("request %s: wrong reply, or %v", body, err)
			}
		}
	})
}

func TestRequestEndsWithItsDeadlineOrItsProducer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := newSendSite(t)
		requester, replier := site.producer("requester", nil), site.producer("replier", nil)
		if _, err := startRequest(t, requester, "x", time.Second)(); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("without a reply: %v", err)
		}
		second := startRequest(t, requester, "y", time.Hour)
		if err := replier.Reply(t.Context(), site.visible()[0], []byte("late")); err != nil {
			t.Errorf("late reply: %v", err)
		}
		requester.Close(t.Context())
		if _, err := second(); !errors.Is(err, client.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
		if err := replier.Reply(t.Context(), textMessage("orders", "x"), []byte("y")); !errors.Is(err, client.ErrMessage) {
			t.Errorf("reply to an ordinary message: %v", err)
		}
	})
}

func TestRecallCancelsADelayedMessage(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := newSendSite(t)
		p := site.producer("sender", nil)
		var results [2]client.SendResult
		for i := range results {
			var err error
			if results[i], err = p.Send(t.Context(), client.NewMessage("orders", []byte("x"), client.WithDelay(10*time.Second))); err != nil {
				t.Fatal(err)
			}
		}
		for _, bad := range [][2]string{{"orders", ""}, {"orders", "junk"}, {"other", results[1].RecallHandle}} {
			if err := p.Recall(t.Context(), bad[0], bad[1]); !errors.Is(err, client.ErrMessage) {
				t.Errorf("recall %v: %v", bad, err)
			}
		}
		if err := p.Recall(t.Context(), "orders", results[0].RecallHandle); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Second)
		site.expectIDs(results[1].MessageID)
	})
}
