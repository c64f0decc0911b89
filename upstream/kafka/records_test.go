package kafka

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestKeysHashAsInJava(t *testing.T) {
	// The results of org.apache.kafka.common.utils.Utils.murmur2.
	for key, hash := range map[string]int32{"21": -973932308, "foobar": -790332482, "a-little-bit-long-string": -985981536, "abc": 479470107} {
		if got, want := partitionOfKey([]byte(key), 1009), hash&math.MaxInt32%1009; got != want {
			t.Errorf("%q goes to partition %d, want %d", key, got, want)
		}
	}
}

func TestRecordHasKeyHeadersAndThePlainBody(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 1)
		r.CreateTopic("edge.edge.orders.a_b", 3, false)
		m := &ms[0]
		for name, value := range map[string]string{message.PropertyShardingKey: "k", message.PropertyKeys: "lookup", message.PropertyTags: "a|b", "städte": "Köln"} {
			m.SetProperty(name, value)
		}
		var err error
		m.SysFlag = message.Compressed | message.CompressionLZ4
		if m.Body, err = message.Compress(message.CompressionLZ4, []byte("plain")); err != nil {
			t.Fatal(err)
		}
		forwardtest.SendAll(t, r.start(new(forwardtest.NoteStore), "edge.{edge}.{topic}.{tag}"), ms)
		record := r.Records("edge.edge.orders.a_b")[0]
		var headers []string
		for _, h := range record.Headers {
			headers = append(headers, h.Key+"="+string(h.Value))
		}
		slices.Sort(headers)
		want := "KEYS=lookup SLUICE_BORN=1700000000000 SLUICE_EDGE=edge TAGS=a|b UNIQ_KEY=KEY00000 __SHARDINGKEY=k städte=Köln"
		if string(record.Key) != "k" || string(record.Value) != "plain" || strings.Join(headers, " ") != want ||
			record.Partition != int(partitionOfKey([]byte("k"), 3)) || record.Timestamp != time.Now().UnixMilli() {
			t.Errorf("got %+v with the headers %q", record, headers)
		}
	})
}

func TestOnlyTheBadMessagesAreRejected(t *testing.T) {
	fixture.Slow(t)
	random := func(size int) []byte {
		body := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(body)
		return body
	}
	for name, c := range map[string]struct {
		topic string
		spoil func(*message.Message)
	}{
		"too large":       {"orders", func(m *message.Message) { m.Body = random(100 << 10) }},
		"above any batch": {"orders", func(m *message.Message) { m.Body = random(2 << 20) }},
		"without a key":   {"compacted", func(m *message.Message) { m.Properties = nil }},
		"missing topic":   {"{tag}", func(m *message.Message) { m.SetProperty(message.PropertyTags, "unknown") }},
		"illegal topic":   {"{tag}", func(m *message.Message) { m.SetProperty(message.PropertyTags, "..") }},
		"cursor topic":    {"{tag}", func(m *message.Message) { m.SetProperty(message.PropertyTags, CursorTopic) }},
		"internal topic":  {"{tag}", func(m *message.Message) { m.SetProperty(message.PropertyTags, "__consumer_offsets") }},
		"damaged body":    {"orders", func(m *message.Message) { m.SysFlag = message.Compressed }},
	} {
		for _, transactions := range []bool{true, false} {
			fixture.Bubble(t, func(t *testing.T) {
				r, ms := newRig(t), forwardtest.Spooled(0, 60)
				r.CreateTopic("__consumer_offsets", 1, false)
				if r.CreateTopic("compacted", 1, true); !transactions {
					r.fail(kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed)
				}
				for i := range ms { // together they exceed the broker's limit too
					ms[i].Body = random(4000 + i)
					ms[i].SetProperty(message.PropertyKeys, "key")
					ms[i].SetProperty(message.PropertyTags, "orders")
				}
				c.spoil(&ms[20])
				c.spoil(&ms[21])
				d := r.start(new(forwardtest.NoteStore), c.topic)
				if rejected := deliver(t, d, ms); !slices.Equal(rejected, []int64{20, 21}) {
					t.Errorf("%s: rejected %v", name, rejected)
				}
				r.requireBodies(strings.Replace(c.topic, "{tag}", "orders", 1), ms[:20], ms[22:])
				requireNoRanges(t, d)
				if d.transactional() != transactions {
					t.Errorf("%s: the problems are %v", name, d.problems("core"))
				}
			})
		}
	}
}

func TestDeniedTopicOfAMessageBlocksNoQueueAndEmptiesNoBacklog(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.AddPartitionsToTxn, kmsg.Produce} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 60)
			r.CreateTopic("secret", 2, false)
			r.fail(key, "secret", kerr.TopicAuthorizationFailed)
			for i := range ms {
				if ms[i].SetProperty(message.PropertyTags, "orders"); i == 0 || i == 20 || i == 21 || i >= 40 {
					ms[i].SetProperty(message.PropertyTags, "secret")
				}
			}
			d := r.start(new(forwardtest.NoteStore), "{tag}")
			if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms)); !errors.Is(err, forward.ErrUnavailable) || !strings.Contains(err.Error(), "the user's rights") {
				t.Errorf("%v: with settings that have delivered nothing, got %v", key, err)
			}
			if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(1, ms[1:2])); err != nil {
				t.Fatal(err)
			}
			if rejected := deliver(t, d, ms[:47]); !slices.Equal(rejected, []int64{0, 20, 21, 40, 41, 42, 43, 44, 45, 46}) {
				t.Errorf("%v: rejected %v", key, rejected)
			}
			r.SetHook(nil)
			deliver(t, d, ms[47:])
			if allowed, secret := len(r.Records("orders")), len(r.Records("secret")); allowed != 38 || secret != 13 {
				t.Errorf("%v: the topics have %d and %d records, want 38 and 13", key, allowed, secret)
			}
			requireNoRanges(t, d)
		})
	}
}

func TestFailuresOfATopicAreTransient(t *testing.T) {
	for _, c := range []struct {
		key  kmsg.Key
		code *kerr.Error
		want string
	}{
		{kmsg.Metadata, kerr.UnknownTopicOrPartition, "topic orders does not exist"},
		{kmsg.Metadata, kerr.TopicAuthorizationFailed, "topic orders: TOPIC_AUTHORIZATION_FAILED"},
		{kmsg.AddPartitionsToTxn, kerr.TopicAuthorizationFailed, "topic orders: TOPIC_AUTHORIZATION_FAILED"},
		{kmsg.Produce, kerr.NotEnoughReplicasAfterAppend, "NOT_ENOUGH_REPLICAS_AFTER_APPEND"},
		{kmsg.Produce, kerr.CorruptMessage, "CORRUPT_MESSAGE"},
		{kmsg.Produce, kerr.InvalidTimestamp, "INVALID_TIMESTAMP"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 1)
			r.fail(c.key, "orders", c.code)
			d := r.start(new(forwardtest.NoteStore), "")
			if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms)); !errors.Is(err, forward.ErrUnavailable) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want a transient error with %q", err, c.want)
			}
			r.SetHook(nil)
			forwardtest.SendAll(t, d, ms)
			if r.requireBodies("orders", ms); (len(d.problems("core")) > 0) != (c.code == kerr.InvalidTimestamp) {
				t.Errorf("%v: %v", c.code, d.problems("core"))
			}
			if untimed := r.Records("orders")[0].Timestamp == noTimestamp; untimed != (c.code == kerr.InvalidTimestamp) {
				t.Errorf("after %v, the record has no timestamp: %t", c.code, untimed)
			}
		})
	}
}

func FuzzFetchedBatches(f *testing.F) {
	b, cursor := batch{}, cursorRecord{name: "sluice/edge/a", next: 7, fingerprint: -3}
	b.add([]byte(cursor.name), cursor.value(), nil, new([]byte))
	f.Add(b.encode(stamp{}), b.records)
	f.Fuzz(func(t *testing.T, raw, records []byte) {
		batches, err := splitBatches(raw)
		var whole []byte
		for i := range batches {
			whole = batches[i].AppendTo(whole)
		}
		if err == nil && !bytes.HasPrefix(raw, whole) {
			t.Errorf("the batches are %x, which %x does not begin with", whole, raw)
		}
		parseMarker(&kmsg.RecordBatch{Attributes: controlFlag, Records: records})
		if r, ok := parseCursor(&kmsg.RecordBatch{NumRecords: 1, Records: records}); ok && r.next < 0 || bytes.Equal(records, b.records) && r != cursor {
			t.Errorf("read %+v from %x", r, records)
		}
	})
}
