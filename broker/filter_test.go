package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

func sqlHeader(topic string, offset int64, expression string, hold time.Duration) *protocol.PullMessageRequest {
	h := pullHeader(topic, 0, offset, expression, hold)
	h.ExpressionType = []byte(protocol.ExpressionSQL92)
	return h
}

// sendPriced sends a message whose body is its price.
func (p *peer) sendPriced(topic string, price int) {
	p.t.Helper()
	p.mustSend(topic, 0, fmt.Sprintf("price\x01%d\x02region\x01eu\x02", price), fmt.Sprint(price))
}

// TestPullByExpression: an expression over the properties decides what a consumer gets,
// whether it comes with the pull or came with a heartbeat.
func TestPullByExpression(t *testing.T) { simulate(t, testPullByExpression) }

func testPullByExpression(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	for i := range 10 {
		e.sendPriced("t", i)
	}
	e.mustSend("t", 0, "", "no price")
	const expression = "price BETWEEN 3 AND 5 OR price IS NULL"
	got := e.pull(sqlHeader("t", 0, expression, 0))
	if fmt.Sprint(bodies(got.messages)) != "[3 4 5 no price]" || got.header.NextBeginOffset != 11 {
		t.Errorf("code %d, %q, next %d", got.code, bodies(got.messages), got.header.NextBeginOffset)
	}
	e.heartbeat("c", "g", protocol.SubscriptionData{Topic: "t", SubString: expression, SubVersion: 1, ExpressionType: "SQL92"})
	bare := pullHeader("t", 0, 0, "", 0)
	bare.SysFlag = 0
	if got := e.pull(bare); len(got.messages) != 4 {
		t.Errorf("by the heartbeat's expression: code %d, %q", got.code, bodies(got.messages))
	}
	// A heartbeat with an expression that cannot be understood keeps the client alive.
	e.heartbeat("c", "g", protocol.SubscriptionData{Topic: "t", SubString: "price >", SubVersion: 2, ExpressionType: "SQL92"})
	answer := e.call(protocol.PullMessage, bare, nil)
	e.want(answer, protocol.FilterDataNotExist)
	if !strings.Contains(answer.Remark, "at its end (character 8)") {
		t.Errorf("remark %q", answer.Remark)
	}
}

// TestHeldPullWaitsForItsExpression (fault F48): a consumer that waits is not woken by
// what it does not want, and not passed by what it does.
func TestHeldPullWaitsForItsExpression(t *testing.T) { simulate(t, testHeldPullWaitsForItsExpression) }

func testHeldPullWaitsForItsExpression(t *testing.T) {
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.Flush = spool.FlushAsync })
	e.createTopic("t", 1)
	sender := e.join(t)
	held := e.later(protocol.PullMessage, sqlHeader("t", 0, "price > 2000", time.Hour), nil)
	const many = 2000 // more than one read examines
	for i := range many + 2 {
		sender.sendPriced("t", i)
	}
	got := e.decodePull(e.await(held))
	if fmt.Sprint(bodies(got.messages)) != "[2001]" || got.header.NextBeginOffset != many+2 {
		t.Errorf("code %d, %q, next %d", got.code, bodies(got.messages), got.header.NextBeginOffset)
	}
	got = e.pull(sqlHeader("t", 0, "price > 2001", 10*time.Millisecond))
	for at := int64(0); got.header.NextBeginOffset > at && got.header.NextBeginOffset < many+2; { // its time was over first
		at = got.header.NextBeginOffset
		h := sqlHeader("t", 0, "price > 2001", 10*time.Millisecond)
		h.QueueOffset = at
		got = e.pull(h)
	}
	if got.code != protocol.PullRetryImmediately || got.header.NextBeginOffset != many+2 {
		t.Errorf("waiting in vain: code %d, next %d", got.code, got.header.NextBeginOffset)
	}
}

// TestCheckClientConfig: a consumer learns before it starts what is wrong with its
// expression, and where.
func TestCheckClientConfig(t *testing.T) { simulate(t, testCheckClientConfig) }

func testCheckClientConfig(t *testing.T) {
	for _, tagsOnly := range []bool{false, true} {
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.TagsOnly = tagsOnly })
		for _, c := range []struct {
			kind, text       string
			code, ifTagsOnly protocol.ResponseCode
			remark           string
		}{
			{"TAG", "a || b", protocol.Success, protocol.Success, ""},
			{"SQL92", "a > 1 AND b IN ('x')", protocol.Success, protocol.SystemError, ""},
			{"SQL92", "a > 1 AND b IN (x)", protocol.SubscriptionParseFailed, protocol.SystemError, `character 17, at "x)"`},
		} {
			body, err := protocol.Marshal(protocol.CheckClientRequest{
				ClientID: "c", Group: "g", SubscriptionData: &protocol.SubscriptionData{Topic: "t", SubString: c.text, ExpressionType: c.kind},
			})
			if err != nil {
				t.Fatal(err)
			}
			want := c.code
			if tagsOnly {
				want, c.remark = c.ifTagsOnly, ""
			}
			answer := e.call(protocol.CheckClientConfig, nil, body)
			if answer.ResponseCode() != want || !strings.Contains(answer.Remark, c.remark) {
				t.Errorf("%s %q, tags only %v: code %d %q, want %d", c.kind, c.text, tagsOnly, answer.Code, answer.Remark, want)
			}
		}
		if tagsOnly {
			e.createTopic("t", 1)
			answer := e.call(protocol.PullMessage, sqlHeader("t", 0, "a > 1", 0), nil)
			e.want(answer, protocol.SystemError)
			if answer.Remark != "The broker does not support consumer to filter message by SQL92" {
				t.Errorf("remark %q", answer.Remark)
			}
		}
		e.stop()
	}
}
