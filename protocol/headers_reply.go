package protocol

// FieldRequestOffset is Sluice's field of a reply (325) from a sidecar: the log offset of the request that it answers.
const FieldRequestOffset = "sluiceRequestOffset"

// PushReplyMessageRequest (326) hands a reply to the client that asked; its body is the
// message's.
type PushReplyMessageRequest struct {
	ProducerGroup         []byte // of the one who replies
	Topic                 []byte
	DefaultTopic          []byte
	DefaultTopicQueueNums int32
	QueueID               int32
	SysFlag               int32
	BornTimestamp         int64 // ms
	Flag                  int32
	Properties            []byte // optional; CORRELATION_ID tells which request it answers
	ReconsumeTimes        int32  // optional
	UnitMode              bool   // optional
	BornHost              string // ip:port
	StoreHost             string // ip:port
	StoreTimestamp        int64  // ms
}

func (h *PushReplyMessageRequest) bind(b *binder) {
	b.bytes("producerGroup", &h.ProducerGroup, required)
	b.bytes("topic", &h.Topic, required)
	b.bytes("defaultTopic", &h.DefaultTopic, required)
	b.i32("defaultTopicQueueNums", &h.DefaultTopicQueueNums, required)
	b.i32("queueId", &h.QueueID, required)
	b.i32("sysFlag", &h.SysFlag, required)
	b.i64("bornTimestamp", &h.BornTimestamp, required)
	b.i32("flag", &h.Flag, required)
	b.bytes("properties", &h.Properties, optional)
	b.i32("reconsumeTimes", &h.ReconsumeTimes, optional)
	b.flag("unitMode", &h.UnitMode, optional)
	b.str("bornHost", &h.BornHost, required)
	b.str("storeHost", &h.StoreHost, required)
	b.i64("storeTimestamp", &h.StoreTimestamp, required)
}
