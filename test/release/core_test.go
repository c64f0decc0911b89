//go:build release

package release

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
)

var accessConfig = fmt.Sprintf("access: {authentication: true, authorization: true, admin: {user: %s, password: %s}}\n", admin.AccessKey, admin.SecretKey)

// TestCoreUpgrade continues a released broker's store with the current binary.
func TestCoreUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(firstRelease), testCoreUpgrade)
}

func testCoreUpgrade(t *testing.T, released *version, how shutdown) {
	c := newCore(t, `
  auto_create_topic: false
  delay_levels: 1s 1h
  transactions: {timeout: 1s, check_interval: 1s, max_checks: 127}
`+accessConfig)

	// A crash of a release may repeat its latest delayed deliveries, so these happen in an earlier run. That run
	// also leaves snapshots, to which the second adds journals.
	c.start(released)
	broker := connect(t, c.broker, admin)
	broker.createTopics(1, "level-1", "level-2", "timers")
	broker.send("level-1", "delivered", message.PropertyDelay, "1")
	broker.send("timers", "delivered", message.PropertyTimerDelayMillis, "1000")
	broker.expect("level-1", "delivered")
	broker.expect("timers", "delivered")
	broker.commitOffset("early", "timers", 1)
	c.Stop()

	c.start(released)
	broker = connect(t, c.broker, admin)
	verifyMessages, verifyUsers, verifyTransactions := storeMessages(t, broker), storeUsers(t, broker), storeTransactions(t, broker)
	broker.send("level-2", "pending", message.PropertyDelay, "2")
	broker.commitOffset("late", "orders", 42)
	c.awaitSavedOffset("broker", "late")
	verifyTimers := storeTimers(t, broker)
	how.stop(c.Child)
	stopped := time.Now()

	c.editConfig("1s 1h", "1s 2s") // makes the pending message due
	c.start(current)
	c.awaitRoutes("orders")
	broker = connect(t, c.broker, admin)
	broker.send("level-1", "after", message.PropertyDelay, "1")
	broker.send("level-2", "after", message.PropertyDelay, "2")
	broker.expectOffset("early", "timers", 1)
	broker.expectOffset("late", "orders", 42)
	verifyMessages(broker)
	verifyUsers(broker)
	verifyTransactions(broker)
	verifyTimers(broker, stopped)
	broker.expect("level-1", "delivered", "after")
	broker.expect("level-2", "pending", "after")
	c.Stop()
	current.run(t, "spool", "verify", filepath.Join(c.data, "broker"))
}

// storeMessages fills several segments, and moves one message to a group's dead-letter topic.
func storeMessages(t *testing.T, broker *client) (verify func(*client)) {
	broker.createTopics(3, "orders")
	bodies := numbered("order", 100)
	for i, body := range bodies {
		broker.send("orders", body, message.PropertyKeys, fmt.Sprint("key-", i))
	}
	stored := broker.expect("orders", bodies...)
	reject := func(broker *client, i int) {
		broker.call(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Group: "readers", Offset: stored[i].PhysicalOffset, DelayLevel: -1}, nil)
	}
	reject(broker, 3)

	return func(broker *client) {
		broker.send("orders", "after")
		if got := broker.expect("orders", append(bodies, "after")...); !reflect.DeepEqual(got[:len(stored)], stored) {
			t.Error("the properties, times or offsets of stored messages have changed")
		}
		reject(broker, 4)
		broker.expect(message.DeadLetterTopic("readers"), bodies[3], bodies[4])

		query := &protocol.QueryMessageRequest{Topic: "orders", Key: "key-5", MaxNum: 10, EndTimestamp: time.Now().Add(time.Hour).UnixMilli()}
		await(t, "the key index to return exactly one message", func() bool {
			var m message.Message
			body := broker.try(protocol.QueryMessage, query, nil).Body
			return message.Decode(body, &m) == nil && int(m.StoreSize) == len(body) && string(m.Body) == bodies[5]
		})
	}
}

func storeUsers(t *testing.T, broker *client) (verify func(*client)) {
	broker.createTopics(1, "plant-open", "plant-closed", "office")
	for _, name := range []string{"active", "disabled", "deleted"} {
		broker.call(protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, []byte(`{"password":"secret","userType":"Normal"}`))
		broker.call(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:" + name}, []byte(`{"policies":[{"entries":[
			{"resource":"Topic:plant-*","actions":["Pub"],"decision":"Allow"},
			{"resource":"Topic:plant-closed","actions":["Pub"],"decision":"Deny"}]}]}`))
	}
	broker.call(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "disabled"}, []byte(`{"userStatus":"disable"}`))
	broker.call(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "deleted"}, nil)

	return func(broker *client) {
		for _, tt := range []struct {
			user, password, topic string
			want                  protocol.ResponseCode
		}{
			{"active", "secret", "plant-open", protocol.Success},
			{"active", "secret", "plant-closed", protocol.NoPermission},
			{"active", "secret", "office", protocol.NoPermission},
			{"active", "wrong", "plant-open", protocol.NoPermission},
			{"disabled", "secret", "plant-open", protocol.NoPermission},
			{"deleted", "secret", "plant-open", protocol.NoPermission},
		} {
			user := connect(t, broker.address, signature.Credentials{AccessKey: tt.user, SecretKey: tt.password})
			if got := user.try(protocol.SendMessage, sendHeader(tt.topic, "text"), []byte("text")).ResponseCode(); got != tt.want {
				t.Errorf("send to %s as %s:%s: got %s, want %s", tt.topic, tt.user, tt.password, got, tt.want)
			}
		}
	}
}

// storeTransactions decides two transactions and leaves three open. No producer is registered, so
// the released broker cannot check them.
func storeTransactions(t *testing.T, broker *client) (verify func(*client)) {
	const topic = "payments"
	broker.createTopics(1, topic)
	halves := map[string]protocol.EndTransactionRequest{}
	for _, body := range []string{"commit later", "committed", "roll back later", "rolled back", "checked"} {
		receipt := broker.send(topic, body, message.PropertyTransactionPrepared, "true", message.PropertyProducerGroup, producerGroup)
		_, offset, err := message.ParseOffsetID(receipt.MsgID)
		check(t, err)
		halves[body] = protocol.EndTransactionRequest{TranStateTableOffset: receipt.QueueOffset, CommitLogOffset: offset}
	}
	end := func(broker *client, h protocol.EndTransactionRequest, decision message.SysFlag) {
		h.Topic, h.ProducerGroup, h.CommitOrRollback = []byte(topic), []byte(producerGroup), int32(decision)
		broker.call(protocol.EndTransaction, &h, nil)
	}
	end(broker, halves["committed"], message.TransactionCommit)
	end(broker, halves["rolled back"], message.TransactionRollback)

	return func(broker *client) {
		info := decode[struct{ Table map[string]string }](t, string(broker.call(protocol.GetBrokerRuntimeInfo, nil, nil).Body))
		if open := info.Table["transactionsOpen"]; open != "3" {
			t.Fatalf("got %q open transactions, want 3", open)
		}
		end(broker, halves["committed"], message.TransactionCommit) // must not deliver it again
		end(broker, halves["commit later"], message.TransactionCommit)
		end(broker, halves["roll back later"], message.TransactionRollback)

		broker.call(protocol.Heartbeat, nil, fmt.Appendf(nil, `{"clientID":"test","producerDataSet":[{"groupName":%q}]}`, producerGroup))
		var asked protocol.CheckTransactionStateRequest
		for ctx := bounded(t); asked.MsgID != uniqueKey(topic, "checked"); {
			select {
			case req := <-broker.checks:
				check(t, req.DecodeHeader(&asked))
			case <-ctx.Done():
				t.Fatal("the broker does not check the open transaction")
			}
		}
		end(broker, protocol.EndTransactionRequest{
			TranStateTableOffset: asked.TranStateTableOffset, CommitLogOffset: asked.CommitLogOffset, FromTransactionCheck: true,
		}, message.TransactionCommit)
		broker.send(topic, "after")
		broker.expect(topic, "committed", "commit later", "checked", "after")
	}
}

// storeTimers sets timers with doubling delays. The time that the shutdown takes depends on the
// load, so verify waits for the first timer that was certainly pending when the broker had stopped.
func storeTimers(t *testing.T, broker *client) (verify func(broker *client, stopped time.Time)) {
	schedule := func(broker *client, topic, body string, due time.Time) (recallHandle string) {
		return broker.send(topic, body, message.PropertyTimerDeliverMillis, strconv.FormatInt(due.UnixMilli(), 10)).RecallHandle
	}
	tomorrow := schedule(broker, "timers", "tomorrow", time.Now().Add(24*time.Hour))
	topics := []string{"in-3s", "in-6s", "in-12s", "in-24s", "in-48s", "in-96s"}
	broker.createTopics(1, topics...)
	due := make([]time.Time, len(topics))
	for i, topic := range topics {
		due[i] = time.Now().Add(3 * time.Second << i)
		schedule(broker, topic, "pending", due[i])
	}

	return func(broker *client, stopped time.Time) {
		i := slices.IndexFunc(due, stopped.Before)
		if i < 0 {
			t.Fatal("the shutdown outlasted every timer")
		}
		if got := broker.expect(topics[i], "pending")[0].StoreTimestamp; got < due[i].UnixMilli() {
			t.Errorf("a timer fired %d ms early", due[i].UnixMilli()-got)
		}
		schedule(broker, topics[i], "after", time.Now().Add(time.Second))
		schedule(broker, "timers", "after", time.Now().Add(time.Second))
		broker.expect(topics[i], "pending", "after")
		broker.expect("timers", "delivered", "after")
		// A recall succeeds only while the message is pending.
		broker.call(protocol.RecallMessage, &protocol.RecallMessageRequest{Topic: "timers", RecallHandle: tomorrow}, nil)
	}
}
