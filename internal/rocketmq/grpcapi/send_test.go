package grpcapi_test

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/timestamppb"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestMessageKeepsItsProperties(t *testing.T) {
	fixture.Slow(t)
	runOnBoth(t, func(t *testing.T, c *cluster) {
		m := inGroup(grpctest.NewMessage("orders", "body"), "customer-7")
		p := m.SystemProperties
		p.Tag, p.Keys, p.TraceContext, p.BornHost = new("paid"), []string{"a", "b"}, new("00-trace"), "till-3"
		p.BornTimestamp, m.UserProperties = timestamppb.New(time.UnixMilli(1234567)), map[string]string{"note": "two\nlines", "städte": "Köln"}
		if entry := c.send(m); entry.MessageId != p.MessageId {
			t.Errorf("the receipt has the id %q, want %q", entry.MessageId, p.MessageId)
		}
		got := c.expect(grpctest.NewReceive("orders", "g"), "body")[0]
		q := got.SystemProperties
		if q.MessageId != p.MessageId || q.GetTag() != "paid" || !slices.Equal(q.Keys, p.Keys) || q.GetTraceContext() != "00-trace" || q.BornHost != "till-3" ||
			q.GetMessageGroup() != "customer-7" || q.MessageType != rmqv2.MessageType_FIFO || q.BornTimestamp.AsTime().UnixMilli() != 1234567 ||
			q.GetDeliveryAttempt() != 1 || q.BodyDigest.Checksum != fmt.Sprintf("%X", md5.Sum(m.Body)) || !maps.Equal(got.UserProperties, m.UserProperties) {
			t.Errorf("received %+v with %v", q, got.UserProperties)
		}
	})
}

func TestRemotingMessagesArrivePlainAndAsValidText(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		sdk, body := c.sdk(), strings.Repeat("text ", 100_000)
		for _, kind := range []message.SysFlag{message.CompressionZlib, message.CompressionLZ4, message.CompressionZstd} {
			packed, err := message.Compress(kind, []byte(body))
			must(t, err)
			request := protocol.NewRequest(protocol.SendMessage, &protocol.SendMessageRequest{
				ProducerGroup: []byte("p"), Topic: []byte("t"), DefaultTopic: []byte("t"), SysFlag: int32(kind | message.Compressed), BornTimestamp: 1,
				Properties: []byte("TAGS\x01a\xff\x02"),
			}, packed)
			request.Coding = protocol.Binary // JSON has only valid text
			_, err = sdk.CallOK(t.Context(), brokerA, request)
			must(t, err)
		}
		for _, m := range c.expect(grpctest.NewReceive("t", "g"), body, body, body) {
			if p := m.SystemProperties; p.BodyEncoding != rmqv2.Encoding_IDENTITY || p.GetTag() != "a\uFFFD" || p.BodyDigest.Checksum != fmt.Sprintf("%X", md5.Sum(m.Body)) {
				t.Errorf("received %+v", p)
			}
		}
	})
}

func TestSidecarForwardsWhatItAcceptsOverGRPC(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		var packed bytes.Buffer
		zip := gzip.NewWriter(&packed)
		_, err := zip.Write([]byte("reading"))
		must(t, err)
		must(t, zip.Close())
		m := grpctest.NewMessage("meter", packed.String())
		m.SystemProperties.BodyEncoding = rmqv2.Encoding_GZIP
		c.send(m)

		c.start("roles=namesrv,broker", "grpc.listen=127.0.0.1:8082")
		time.Sleep(2 * time.Minute)
		c.Client = grpctest.New(t, c.network.Dial, "127.0.0.1:8082", nil)
		if p := c.expect(grpctest.NewReceive("meter", "g"), "reading")[0].SystemProperties; p.MessageId != m.SystemProperties.MessageId {
			t.Errorf("the core has %+v", p)
		}
	}, "roles=sidecar")
}

func TestBadMessagesAreRejectedWithTheirCause(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		c.createTopic("fifo", 1, "FIFO")
		type system = rmqv2.SystemProperties
		for name, bad := range map[string]struct {
			change func(*rmqv2.Message, *system)
			code   rmqv2.Code
		}{
			"no topic":             {func(m *rmqv2.Message, _ *system) { m.Topic = nil }, rmqv2.Code_ILLEGAL_TOPIC},
			"path as topic":        {func(m *rmqv2.Message, _ *system) { m.Topic.Name = "../t" }, rmqv2.Code_ILLEGAL_TOPIC},
			"system topic":         {func(m *rmqv2.Message, _ *system) { m.Topic.Name = message.TopicSchedule }, rmqv2.Code_FORBIDDEN},
			"unknown topic":        {func(m *rmqv2.Message, _ *system) { m.Topic.Name = "other" }, rmqv2.Code_TOPIC_NOT_FOUND},
			"topic of a type":      {func(m *rmqv2.Message, _ *system) { m.Topic.Name = "fifo" }, rmqv2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE},
			"no body":              {func(m *rmqv2.Message, _ *system) { m.Body = nil }, rmqv2.Code_MESSAGE_BODY_EMPTY},
			"large body":           {func(m *rmqv2.Message, _ *system) { m.Body = make([]byte, 64<<10+1) }, rmqv2.Code_MESSAGE_BODY_TOO_LARGE},
			"huge body":            {func(m *rmqv2.Message, _ *system) { m.Body = make([]byte, 1<<20) }, rmqv2.Code_MESSAGE_BODY_TOO_LARGE},
			"not compressed":       {func(_ *rmqv2.Message, p *system) { p.BodyEncoding = rmqv2.Encoding_GZIP }, rmqv2.Code_MESSAGE_CORRUPTED},
			"no system properties": {func(m *rmqv2.Message, _ *system) { m.SystemProperties = nil }, rmqv2.Code_ILLEGAL_MESSAGE_ID},
			"two tags":             {func(_ *rmqv2.Message, p *system) { p.Tag = new("a|b") }, rmqv2.Code_ILLEGAL_MESSAGE_TAG},
			"separator in a key":   {func(_ *rmqv2.Message, p *system) { p.Keys = []string{"a\x02DELAY\x013"} }, rmqv2.Code_ILLEGAL_MESSAGE_KEY},
			"blank group":          {func(_ *rmqv2.Message, p *system) { p.MessageGroup = new(" ") }, rmqv2.Code_ILLEGAL_MESSAGE_GROUP},
			"negative priority":    {func(_ *rmqv2.Message, p *system) { p.Priority = new(int32(-1)) }, rmqv2.Code_BAD_REQUEST},
			"impossible time":      {func(_ *rmqv2.Message, p *system) { p.DeliveryTimestamp = &timestamppb.Timestamp{Seconds: 1 << 50} }, rmqv2.Code_ILLEGAL_DELIVERY_TIME},
			"reserved property":    {func(m *rmqv2.Message, _ *system) { m.UserProperties = map[string]string{"DELAY": "3"} }, rmqv2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY},
			"separator in a value": {func(m *rmqv2.Message, _ *system) { m.UserProperties = map[string]string{"a": "\x02"} }, rmqv2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY},
			"large properties": {func(m *rmqv2.Message, _ *system) {
				m.UserProperties = map[string]string{"a": strings.Repeat("x", 40_000)}
			}, rmqv2.Code_MESSAGE_PROPERTIES_TOO_LARGE},
		} {
			m := grpctest.NewMessage("t", "body")
			bad.change(m, m.SystemProperties)
			if status := c.Send(m).Status; status.GetCode() != bad.code {
				t.Errorf("%s: %v %q, want %v", name, status.GetCode(), status.GetMessage(), bad.code)
			}
		}
		expectStatus(t, c.Send().Status, rmqv2.Code_MESSAGE_CORRUPTED)
		expectStatus(t, c.Send(grpctest.NewMessage("t", "1"), grpctest.NewMessage("fifo", "2")).Status, rmqv2.Code_MESSAGE_CORRUPTED)
		c.expect(grpctest.NewReceive("t", "g"))
	}, "broker.auto_create_topic=false")
}

func TestBatchIsStoredInOneQueue(t *testing.T) {
	fixture.Slow(t)
	runOnBoth(t, func(t *testing.T, c *cluster) {
		batch := []*rmqv2.Message{grpctest.NewMessage("t", "1"), grpctest.NewMessage("t", "2"), grpctest.NewMessage("t", "3")}
		resp := c.Send(batch...)
		expectStatus(t, resp.Status, rmqv2.Code_OK)
		for i, m := range c.expect(grpctest.NewReceive("t", "g"), "1", "2", "3") {
			if p, entry := m.SystemProperties, resp.Entries[i]; p.MessageId != batch[i].SystemProperties.MessageId || entry.MessageId != p.MessageId || entry.Offset != p.GetQueueOffset() {
				t.Errorf("message %d is %+v, with the receipt %+v", i, p, entry)
			}
		}
	})
}

func TestMessageGroupKeepsItsQueueWhenItsFirstMessageCreatesTheTopic(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.startBrokerB()
		for group := range 12 {
			topic := fmt.Sprint("new-", group)
			for want := range int64(3) {
				if entry := c.send(inGroup(grpctest.NewMessage(topic, "body"), fmt.Sprint("group-", group))); entry.Offset != want {
					t.Fatalf("message %d of %s has the offset %d", want, topic, entry.Offset)
				}
				time.Sleep(time.Duration(want) * time.Minute)
			}
		}
	})
}

func TestDelayAndRecall(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		delayed := func(body string) *rmqv2.SendResultEntry {
			m := grpctest.NewMessage("t", body)
			m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Minute))
			return c.send(m)
		}
		recall := func(entry *rmqv2.SendResultEntry) *rmqv2.Status {
			return c.Status("RecallMessage", &rmqv2.RecallMessageRequest{Topic: grpctest.Name("t"), RecallHandle: entry.RecallHandle})
		}
		kept := delayed("kept")
		expectStatus(t, recall(delayed("recalled")), rmqv2.Code_OK)
		unknown := message.RecallHandle{Topic: "t", Broker: "broker-a", Time: time.Now().Add(time.Hour).UnixMilli(), UniqueKey: "ABC"}
		expectStatus(t, recall(&rmqv2.SendResultEntry{RecallHandle: string(unknown.AppendTo(nil))}), rmqv2.Code_MESSAGE_NOT_FOUND)
		expectStatus(t, recall(&rmqv2.SendResultEntry{RecallHandle: "?"}), rmqv2.Code_BAD_REQUEST)
		c.expect(grpctest.NewReceive("t", "g"))
		time.Sleep(time.Minute)
		got := c.expect(grpctest.NewReceive("t", "g"), "kept")[0]
		if p := got.SystemProperties; p.MessageType != rmqv2.MessageType_DELAY || p.DeliveryTimestamp == nil || len(got.UserProperties) > 0 {
			t.Errorf("received %+v with %v", p, got.UserProperties)
		}
		expectStatus(t, recall(kept), rmqv2.Code_BAD_REQUEST, "delivered")
	}, "broker.store.index=true")
}

func TestTransactions(t *testing.T) {
	fixture.Slow(t)
	runOnBoth(t, func(t *testing.T, c *cluster) {
		commands := c.Telemetry(t.Context(), producerSettings()) // a producer need not name its topics
		if publishing := (<-commands).GetSettings().GetPublishing(); publishing.GetMaxBodySize() != 64<<10 {
			t.Fatalf("the settings are %+v", publishing)
		}
		begin := func(body string) string {
			m := grpctest.NewMessage("t", body)
			m.SystemProperties.MessageType = rmqv2.MessageType_TRANSACTION
			return c.send(m).TransactionId
		}
		end := func(id string, resolution rmqv2.TransactionResolution) *rmqv2.Status {
			return c.newClient().Status("EndTransaction", &rmqv2.EndTransactionRequest{Topic: grpctest.Name("t"), TransactionId: id, Resolution: resolution})
		}
		committed, rolledBack := begin("committed"), begin("rolled back")
		begin("forgotten")
		c.expect(grpctest.NewReceive("t", "g"))
		expectStatus(t, end(committed, rmqv2.TransactionResolution_COMMIT), rmqv2.Code_OK)
		expectStatus(t, end(rolledBack, rmqv2.TransactionResolution_ROLLBACK), rmqv2.Code_OK)
		expectStatus(t, end("unknown", rmqv2.TransactionResolution_COMMIT), rmqv2.Code_INVALID_TRANSACTION_ID)
		expectStatus(t, c.Ack("g", c.expect(grpctest.NewReceive("t", "g"), "committed")...), rmqv2.Code_OK)

		question := (<-commands).GetRecoverOrphanedTransactionCommand()
		if m := question.GetMessage(); string(m.GetBody()) != "forgotten" || m.Topic.Name != "t" {
			t.Fatalf("the question is about %+v", m)
		}
		expectStatus(t, end(question.TransactionId, rmqv2.TransactionResolution_COMMIT), rmqv2.Code_OK)
		c.expect(grpctest.NewReceive("t", "g"), "forgotten")
	})
}

// After a restore, a new half message can have the place that an old transaction id names.
func TestTransactionIDOfALostMessageEndsNoOther(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		m := grpctest.NewMessage("t", "new")
		m.SystemProperties.MessageType = rmqv2.MessageType_TRANSACTION
		entry := c.send(m)
		end := &rmqv2.EndTransactionRequest{Topic: m.Topic, TransactionId: entry.TransactionId, MessageId: "01LOST", Resolution: rmqv2.TransactionResolution_ROLLBACK}
		expectStatus(t, c.Status("EndTransaction", end), rmqv2.Code_INTERNAL_SERVER_ERROR, "lost")
		end.MessageId, end.Resolution = entry.MessageId, rmqv2.TransactionResolution_COMMIT
		expectStatus(t, c.Status("EndTransaction", end), rmqv2.Code_OK)
		c.expect(grpctest.NewReceive("t", "g"), "new")
	})
}

func TestHigherPriorityIsReceivedFirst(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("jobs", 3, "PRIORITY")
		for _, priority := range []int32{1, 0, 7} {
			m := grpctest.NewMessage("jobs", fmt.Sprint(priority))
			m.SystemProperties.Priority = &priority
			c.send(m)
		}
		if p := c.expect(grpctest.NewReceive("jobs", "g"), "7", "1", "0")[0].SystemProperties; p.GetPriority() != 7 {
			t.Errorf("received %+v", p)
		}
	})
}
