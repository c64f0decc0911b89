//go:build release

package release

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

// These tests repeat sends that a release has stored in two runs. After a crash of the second, its marks are only in
// the log, and those of the first are in a snapshot.

func TestIdempotencyKeyUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		e := newOfflineEdge(t)
		bodies := map[string]string{"early": "early", "late": "late", "batch": `{"body":"one"}` + "\n" + `{"body":"two"}` + "\n"}
		first := map[string]surface{}
		store := func(key string) { first[key], _ = e.postWithKey(http.StatusOK, key, bodies[key]) }
		e.start(released)
		store("early")
		e.Stop()
		e.start(released)
		store("late")
		store("batch")
		how.stop(e.Child)

		e.start(current)
		for key, body := range bodies {
			again, replayed := e.postWithKey(http.StatusOK, key, body)
			if changes := first[key].breaks(again); !replayed || len(changes) > 0 {
				t.Errorf("the repeat of %s has Idempotent-Replayed %v, and the changes %q", key, replayed, changes)
			}
			e.postWithKey(http.StatusUnprocessableEntity, key, "another request")
		}
		e.postWithKey(http.StatusOK, "after", "after")
		connect(t, e.rocketmq, admin).expect("orders", "early", "late", "one", "two", "after")
	})
}

// postWithKey sends to the topic orders, and returns the fields of a response that must have the given status.
func (e *edge) postWithKey(status int, key, body string) (fields surface, replayed bool) {
	e.t.Helper()
	resp := e.http.open("POST /v1/topics/orders/messages", body, "Idempotency-Key", key)
	text, err := io.ReadAll(resp.Body)
	check(e.t, err)
	check(e.t, resp.Body.Close())
	if resp.StatusCode != status {
		e.t.Fatalf("key %s: got %s, want %d: %s", key, resp.Status, status, text)
	}
	fields = surface{}
	for name, value := range decode[map[string]any](e.t, string(text)) {
		fields[name] = fmt.Sprint(value)
	}
	return fields, resp.Header.Get("Idempotent-Replayed") == "true"
}

func TestRepeatedSendUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		for name, byID := range map[string]bool{"message ids": true, "the SDK's numbers": false} {
			t.Run(name, func(t *testing.T) {
				c := newCore(t, fmt.Sprintf("  deduplicate: %v\n", byID))
				send := func(body string) (receipt protocol.SendMessageResponse) {
					h := sendHeader("orders", body)
					if !byID {
						h.Sequence = []byte(uniqueKey("slot", body) + "/0")
					}
					check(t, connect(t, c.broker, admin).call(protocol.SendMessage, h, []byte(body)).DecodeHeader(&receipt))
					return receipt
				}
				c.start(released)
				first := map[string]protocol.SendMessageResponse{"early": send("early")}
				c.Stop()
				c.start(released)
				first["late"] = send("late")
				how.stop(c.Child)

				c.start(current)
				for body, want := range first {
					if got := send(body); got.QueueOffset != want.QueueOffset || got.MsgID != want.MsgID {
						t.Errorf("the repeat of %s got %+v, want %+v", body, got, want)
					}
				}
				send("after")
				connect(t, c.broker, admin).expect("orders", "early", "late", "after")
			})
		}
	})
}
