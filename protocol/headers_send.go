package protocol

// SendMessageRequest is the header of SEND_MESSAGE (10), SEND_MESSAGE_V2 (310),
// SEND_BATCH_MESSAGE (320) and of the two SEND_REPLY_MESSAGE codes. As a Header
// it has the long names of version 1; SendMessageRequestV2 gives it the letters
// of version 2. Topic and the other texts are bytes: after a decode they alias
// the command, so that a send allocates nothing.
type SendMessageRequest struct {
	ProducerGroup         []byte // a, required
	Topic                 []byte // b, required
	DefaultTopic          []byte // c, required: the topic whose settings an automatic creation copies
	DefaultTopicQueueNums int32  // d, required
	QueueID               int32  // e, required; negative lets the broker choose
	SysFlag               int32  // f, required
	BornTimestamp         int64  // g, required, ms
	Flag                  int32  // h, required
	Properties            []byte // i: name\x01value\x02…
	ReconsumeTimes        int32  // j: 0 when absent
	UnitMode              bool   // k
	MaxReconsumeTimes     Opt[int32]
	Batch                 bool   // m: the body is a batch
	BrokerName            []byte // n, bname in version 1
	Sequence              []byte // FieldSequence in both versions: SLOT/NUMBER of the first message; optional
}

// SendMessageRequestV2 is SendMessageRequest with one letter for each name.
type SendMessageRequestV2 SendMessageRequest

// sendNames are the wire names of the fields, in the order of the struct.
type sendNames [14]string

var (
	sendNamesV1 = sendNames{
		"producerGroup", "topic", "defaultTopic", "defaultTopicQueueNums", "queueId", "sysFlag",
		"bornTimestamp", "flag", "properties", "reconsumeTimes", "unitMode", "maxReconsumeTimes", "batch", "bname",
	}
	sendNamesV2 = sendNames{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n"}
)

func (h *SendMessageRequest) bind(b *binder) { h.bindNames(b, &sendNamesV1) }

func (h *SendMessageRequestV2) bind(b *binder) { (*SendMessageRequest)(h).bindNames(b, &sendNamesV2) }

func (h *SendMessageRequest) bindNames(b *binder, n *sendNames) {
	b.bytes(n[0], &h.ProducerGroup, required)
	b.bytes(n[1], &h.Topic, required)
	b.bytes(n[2], &h.DefaultTopic, required)
	b.i32(n[3], &h.DefaultTopicQueueNums, required)
	b.i32(n[4], &h.QueueID, required)
	b.i32(n[5], &h.SysFlag, required)
	b.i64(n[6], &h.BornTimestamp, required)
	b.i32(n[7], &h.Flag, required)
	b.bytes(n[8], &h.Properties, optional)
	b.i32(n[9], &h.ReconsumeTimes, optional)
	b.flag(n[10], &h.UnitMode, optional)
	b.optI32(n[11], &h.MaxReconsumeTimes)
	b.flag(n[12], &h.Batch, optional)
	b.bytes(n[13], &h.BrokerName, optional)
	b.bytes(FieldSequence, &h.Sequence, optional)
}

// DecodeSend fills h from a send request of any code: by letters for
// SEND_MESSAGE_V2, SEND_BATCH_MESSAGE and SEND_REPLY_MESSAGE_V2, by long names
// otherwise. The texts of h alias c. Errors are those of Command.DecodeHeader.
func (h *SendMessageRequest) DecodeSend(c *Command) error {
	switch c.RequestCode() {
	case SendMessageV2, SendBatchMessage, SendReplyMessageV2:
		if err := (*SendMessageRequestV2)(h).decode(c.Fields); err != nil {
			return err
		}
		return nil
	}
	return c.DecodeHeader(h)
}

// decode is bind for letters in one pass: this is the hottest header there is.
func (h *SendMessageRequestV2) decode(fields Fields) *Error {
	*h = SendMessageRequestV2{}
	var seen uint32
	good := true
	for i := range fields {
		f := &fields[i]
		if len(f.Key) != 1 {
			if string(f.Key) == FieldSequence {
				h.Sequence = f.Value
			}
			continue
		}
		var number *int32
		switch f.Key[0] {
		case 'a':
			h.ProducerGroup = f.Value
		case 'b':
			h.Topic = f.Value
		case 'c':
			h.DefaultTopic = f.Value
		case 'd':
			number = &h.DefaultTopicQueueNums
		case 'e':
			number = &h.QueueID
		case 'f':
			number = &h.SysFlag
		case 'g':
			born, ok := parseInt(f.Value)
			h.BornTimestamp, good = born, good && ok
		case 'h':
			number = &h.Flag
		case 'i':
			h.Properties = f.Value
		case 'j':
			number = &h.ReconsumeTimes
		case 'k':
			h.UnitMode = parseBool(f.Value)
		case 'l':
			number, h.MaxReconsumeTimes.Present = &h.MaxReconsumeTimes.Value, true
		case 'm':
			h.Batch = parseBool(f.Value)
		case 'n':
			h.BrokerName = f.Value
		default:
			continue
		}
		seen |= 1 << ((f.Key[0] - 'a') % 32)
		switch v := f.Value; {
		case number == nil:
		case len(v) == 1 && v[0]-'0' <= 9:
			*number = int32(v[0] - '0')
		default:
			n, ok := parseInt32(v)
			*number, good = n, good && ok
		}
	}
	const needed = 1<<8 - 1 // a to h
	if good && seen&needed == needed {
		return nil
	}
	// Something is wrong, or was until a later field of the same key: the slow
	// way knows the words.
	b := binder{from: fields}
	h.bind(&b)
	return b.err
}

// SendMessageResponse is the header of the answer to every send. Servers add
// MSG_REGION and TRACE_ON as plain fields.
type SendMessageResponse struct {
	MsgID         string // the offset id; of a batch all of them, joined by commas
	QueueID       int32
	QueueOffset   int64  // of the first message
	TransactionID string // optional
	BatchUniqID   string // optional, of inner batches
	RecallHandle  string // optional, of delayed messages
}

func (h *SendMessageResponse) bind(b *binder) {
	b.str("msgId", &h.MsgID, required)
	b.i32("queueId", &h.QueueID, required)
	b.i64("queueOffset", &h.QueueOffset, required)
	b.str("transactionId", &h.TransactionID, optional)
	b.str("batchUniqId", &h.BatchUniqID, optional)
	b.str("recallHandle", &h.RecallHandle, optional)
}

// ConsumerSendMsgBackRequest (36) returns a message for a later retry.
type ConsumerSendMsgBackRequest struct {
	Offset            int64 // in the commit log
	Group             string
	DelayLevel        int32
	DelayMillis       Opt[int64] // Sluice's extension: replaces a positive DelayLevel
	OriginMsgID       string     // optional
	OriginTopic       string     // optional
	UnitMode          bool       // optional
	MaxReconsumeTimes Opt[int32]
	BrokerName        string // optional
}

func (h *ConsumerSendMsgBackRequest) bind(b *binder) {
	b.i64("offset", &h.Offset, required)
	b.str("group", &h.Group, required)
	b.i32("delayLevel", &h.DelayLevel, required)
	b.optI64("sluiceDelayMillis", &h.DelayMillis)
	b.str("originMsgId", &h.OriginMsgID, optional)
	b.str("originTopic", &h.OriginTopic, optional)
	b.flag("unitMode", &h.UnitMode, optional)
	b.optI32("maxReconsumeTimes", &h.MaxReconsumeTimes)
	b.str("bname", &h.BrokerName, optional)
}

// EndTransactionRequest (37) commits or rolls back a half message. After a decode its
// texts alias the command.
type EndTransactionRequest struct {
	Topic                []byte // optional
	ProducerGroup        []byte
	TranStateTableOffset int64
	CommitLogOffset      int64
	CommitOrRollback     int32 // 0 unknown, 8 commit, 12 roll back
	FromTransactionCheck bool
	MsgID                []byte // optional
	TransactionID        []byte // optional
	BrokerName           []byte // optional
}

func (h *EndTransactionRequest) bind(b *binder) {
	b.bytes("topic", &h.Topic, optional)
	b.bytes("producerGroup", &h.ProducerGroup, required)
	b.i64("tranStateTableOffset", &h.TranStateTableOffset, required)
	b.i64("commitLogOffset", &h.CommitLogOffset, required)
	b.i32("commitOrRollback", &h.CommitOrRollback, required)
	b.flag("fromTransactionCheck", &h.FromTransactionCheck, optional)
	b.bytes("msgId", &h.MsgID, optional)
	b.bytes("transactionId", &h.TransactionID, optional)
	b.bytes("bname", &h.BrokerName, optional)
}

// CheckTransactionStateRequest (39) asks a producer about a half message, whose
// record is the body.
type CheckTransactionStateRequest struct {
	Topic                string // optional
	TranStateTableOffset int64
	CommitLogOffset      int64
	MsgID                string // optional
	TransactionID        string // optional
	OffsetMsgID          string // optional
	BrokerName           string // optional
}

func (h *CheckTransactionStateRequest) bind(b *binder) {
	b.str("topic", &h.Topic, optional)
	b.i64("tranStateTableOffset", &h.TranStateTableOffset, required)
	b.i64("commitLogOffset", &h.CommitLogOffset, required)
	b.str("msgId", &h.MsgID, optional)
	b.str("transactionId", &h.TransactionID, optional)
	b.str("offsetMsgId", &h.OffsetMsgID, optional)
	b.str("bname", &h.BrokerName, optional)
}

// ResumeCheckHalfMessageRequest (323) asks for a half message that was given up to be
// checked again. MsgID is its offset id.
type ResumeCheckHalfMessageRequest struct {
	Topic string // optional
	MsgID string
}

func (h *ResumeCheckHalfMessageRequest) bind(b *binder) {
	b.str("topic", &h.Topic, optional)
	b.str("msgId", &h.MsgID, required)
}
