package protocol

// Where a group without an offset begins to pop: PopMessageRequest.InitMode.
const (
	PopFromFirst int32 = 0
	PopFromLast  int32 = 1
)

// AnyQueue lets the broker choose the queues that it pops from.
const AnyQueue int32 = -1

// PopMessageRequest is the header of POP_MESSAGE (200050). After a decode its texts
// alias the command.
type PopMessageRequest struct {
	ConsumerGroup  []byte
	Topic          []byte
	QueueID        int32 // or AnyQueue
	MaxMsgNums     int32
	InvisibleTime  int64 // ms
	PollTime       int64 // ms that the broker may hold the request
	BornTime       int64 // ms, the client's clock
	InitMode       int32
	ExpressionType []byte // optional, "TAG" when absent
	Expression     []byte // optional
	Order          bool
	AttemptID      []byte // optional: a repeated pop has the same again
}

func (h *PopMessageRequest) bind(b *binder) {
	b.bytes("consumerGroup", &h.ConsumerGroup, required)
	b.bytes("topic", &h.Topic, required)
	b.i32("queueId", &h.QueueID, required)
	b.i32("maxMsgNums", &h.MaxMsgNums, required)
	b.i64("invisibleTime", &h.InvisibleTime, required)
	b.i64("pollTime", &h.PollTime, required)
	b.i64("bornTime", &h.BornTime, optional)
	b.i32("initMode", &h.InitMode, required)
	b.bytes("expType", &h.ExpressionType, optional)
	b.bytes("exp", &h.Expression, optional)
	b.flag("order", &h.Order, optional)
	b.bytes("attemptId", &h.AttemptID, optional)
}

// PopMessageResponse is the header of the answer to POP_MESSAGE and PEEK_MESSAGE. The
// three texts tell a client the handle of each message, see PopHandle.
type PopMessageResponse struct {
	PopTime         int64 // ms, the broker's clock
	InvisibleTime   int64 // ms
	ReviveQueueID   int32
	RestNum         int64  // messages that are left
	StartOffsetInfo string // optional: "retry queue offset" joined by ";"
	MsgOffsetInfo   string // optional: "retry queue offset,offset…" joined by ";"
	OrderCountInfo  string // optional: earlier deliveries, of ordered pops
}

func (h *PopMessageResponse) bind(b *binder) {
	b.i64("popTime", &h.PopTime, required)
	b.i64("invisibleTime", &h.InvisibleTime, required)
	b.i32("reviveQid", &h.ReviveQueueID, required)
	b.i64("restNum", &h.RestNum, required)
	b.str("startOffsetInfo", &h.StartOffsetInfo, optional)
	b.str("msgOffsetInfo", &h.MsgOffsetInfo, optional)
	b.str("orderCountInfo", &h.OrderCountInfo, optional)
}

// PeekMessageRequest is the header of PEEK_MESSAGE (200052). After a decode its texts
// alias the command.
type PeekMessageRequest struct {
	ConsumerGroup []byte
	Topic         []byte
	QueueID       int32 // or AnyQueue
	MaxMsgNums    int32
}

func (h *PeekMessageRequest) bind(b *binder) {
	b.bytes("consumerGroup", &h.ConsumerGroup, required)
	b.bytes("topic", &h.Topic, required)
	b.i32("queueId", &h.QueueID, required)
	b.i32("maxMsgNums", &h.MaxMsgNums, required)
}

// AckMessageRequest is the header of ACK_MESSAGE (200051). After a decode its texts
// alias the command.
type AckMessageRequest struct {
	ConsumerGroup []byte
	Topic         []byte // as stored: the retry topic of a message popped again
	QueueID       int32
	ExtraInfo     []byte // a PopHandle
	Offset        int64
}

func (h *AckMessageRequest) bind(b *binder) {
	b.bytes("consumerGroup", &h.ConsumerGroup, required)
	b.bytes("topic", &h.Topic, required)
	b.i32("queueId", &h.QueueID, required)
	b.bytes("extraInfo", &h.ExtraInfo, required)
	b.i64("offset", &h.Offset, required)
}

// ackNeeded are the bits that field sets for the five fields.
const ackNeeded = 1<<5 - 1

// decode is bind in one pass over the fields: there is one of these for each message.
func (h *AckMessageRequest) decode(fields Fields) *Error {
	*h = AckMessageRequest{}
	seen, good := 0, true
	for i := range fields {
		bit, ok := h.field(fields[i].Key, fields[i].Value)
		seen |= bit
		good = good && ok
	}
	if good && seen == ackNeeded {
		return nil
	}
	b := binder{from: fields}
	h.bind(&b)
	return b.err
}

// field sets the field of one key. It returns its bit, and whether v suits it.
func (h *AckMessageRequest) field(key, v []byte) (bit int, ok bool) {
	switch string(key) {
	case "consumerGroup":
		h.ConsumerGroup = v
		return 1, true
	case "topic":
		h.Topic = v
		return 1 << 1, true
	case "queueId":
		h.QueueID, ok = parseInt32(v)
		return 1 << 2, ok
	case "extraInfo":
		h.ExtraInfo = v
		return 1 << 3, true
	case "offset":
		h.Offset, ok = parseInt(v)
		return 1 << 4, ok
	}
	return 0, true
}

// ChangeInvisibleTimeRequest is the header of CHANGE_MESSAGE_INVISIBLETIME (200053).
// After a decode its texts alias the command.
type ChangeInvisibleTimeRequest struct {
	Ack           AckMessageRequest // what to change, named in the same way
	InvisibleTime int64             // ms from now
}

func (h *ChangeInvisibleTimeRequest) bind(b *binder) {
	h.Ack.bind(b)
	b.i64("invisibleTime", &h.InvisibleTime, required)
}

// ChangeInvisibleTimeResponse is its answer: what the message's new handle says.
type ChangeInvisibleTimeResponse struct {
	PopTime       int64
	InvisibleTime int64
	ReviveQueueID int32
}

func (h *ChangeInvisibleTimeResponse) bind(b *binder) {
	b.i64("popTime", &h.PopTime, required)
	b.i64("invisibleTime", &h.InvisibleTime, required)
	b.i32("reviveQid", &h.ReviveQueueID, required)
}

// NotificationRequest is the header of NOTIFICATION (200054), which asks to be told of
// messages to pop. After a decode its texts alias the command.
type NotificationRequest struct {
	ConsumerGroup []byte
	Topic         []byte
	QueueID       int32 // or AnyQueue
	PollTime      int64 // ms
	BornTime      int64 // ms, the client's clock
	Order         bool
	AttemptID     []byte // optional
}

func (h *NotificationRequest) bind(b *binder) {
	b.bytes("consumerGroup", &h.ConsumerGroup, required)
	b.bytes("topic", &h.Topic, required)
	b.i32("queueId", &h.QueueID, required)
	b.i64("pollTime", &h.PollTime, required)
	b.i64("bornTime", &h.BornTime, optional)
	b.flag("order", &h.Order, optional)
	b.bytes("attemptId", &h.AttemptID, optional)
}

// NotificationResponse is its answer.
type NotificationResponse struct {
	HasMsg      bool
	PollingFull bool // too many requests wait already
}

func (h *NotificationResponse) bind(b *binder) {
	b.flag("hasMsg", &h.HasMsg, required)
	b.flag("pollingFull", &h.PollingFull, optional)
}

// PollingInfoRequest is the header of POLLING_INFO (200055): how many pops wait?
type PollingInfoRequest struct {
	ConsumerGroup string
	Topic         string
	QueueID       int32 // or AnyQueue
}

func (h *PollingInfoRequest) bind(b *binder) {
	b.str("consumerGroup", &h.ConsumerGroup, required)
	b.str("topic", &h.Topic, required)
	b.i32("queueId", &h.QueueID, required)
}

// PollingInfoResponse is its answer.
type PollingInfoResponse struct{ PollingNum int32 }

func (h *PollingInfoResponse) bind(b *binder) { b.i32("pollingNum", &h.PollingNum, required) }

// BatchAckRequest is the body of BATCH_ACK_MESSAGE (200151).
type BatchAckRequest struct {
	BrokerName string     `json:"brokerName"`
	Acks       []BatchAck `json:"acks"`
}

// A BatchAck acknowledges messages of one delivery: those at StartOffset + i for each bit
// i of Bits, the lowest bit of the first byte being bit 0.
type BatchAck struct {
	ConsumerGroup string `json:"c" alias:"consumerGroup"`
	Topic         string `json:"t" alias:"topic"` // never a retry topic, see Retry
	Retry         string `json:"r" alias:"retry"` // as in PopHandle
	StartOffset   int64  `json:"so" alias:"startOffset"`
	QueueID       int32  `json:"q" alias:"queueId"`
	ReviveQueueID int32  `json:"rq" alias:"reviveQueueId"`
	PopTime       int64  `json:"pt" alias:"popTime"`
	InvisibleTime int64  `json:"it" alias:"invisibleTime"`
	Bits          []byte `json:"b" alias:"bitSet"`
}

// A RequestMode says how the members of a group get messages.
type RequestMode string

// The request modes.
const (
	ModePull RequestMode = "PULL"
	ModePop  RequestMode = "POP"
)

func (RequestMode) names() []string { return []string{string(ModePull), string(ModePop)} }

// MessageRequestMode is the body of SET_MESSAGE_REQUEST_MODE (401): how a group reads a
// topic.
type MessageRequestMode struct {
	ConsumerGroup    string      `json:"consumerGroup"`
	Mode             RequestMode `json:"mode"`
	PopShareQueueNum int32       `json:"popShareQueueNum"` // members whose queues one pops too; 0 or less: all
	Topic            string      `json:"topic"`
}

func (m *MessageRequestMode) defaults() { *m = MessageRequestMode{Mode: ModePull} }

// MessageRequestModes is the answer to GET_ALL_MESSAGE_REQUEST_MODE (402), and the file
// messageRequestMode.json: modes by topic and group.
type MessageRequestModes struct {
	Modes map[string]map[string]MessageRequestMode `json:"messageRequestModeMap"`
}

// QueryAssignmentRequest is the body of QUERY_ASSIGNMENT (400): which queues are mine?
type QueryAssignmentRequest struct {
	ClientID      string       `json:"clientId"`
	ConsumerGroup string       `json:"consumerGroup"`
	MessageModel  MessageModel `json:"messageModel"`
	StrategyName  string       `json:"strategyName"`
	Topic         string       `json:"topic"`
}

// QueryAssignmentResponse is its answer. A client keeps what it has when there is no
// list, and gives up everything when the list is empty.
type QueryAssignmentResponse struct {
	Assignments *[]QueueAssignment `json:"messageQueueAssignments"`
}

// A QueueAssignment is one queue for the client that asked.
type QueueAssignment struct {
	Attachments  map[string]string `json:"attachments,omitempty"`
	MessageQueue MessageQueue      `json:"messageQueue"`
	Mode         RequestMode       `json:"mode"`
}
