package broker

import (
	"bytes"
	"strconv"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// traits is what one pass over a message's properties finds. Its slices alias the properties.
type traits struct {
	wait    bool // the response waits for durability
	restamp bool // properties that the broker sets are present and must be removed
	half    bool // it is part of a transaction that has not ended
	delayed bool // it asks for later delivery
	timer   bool // it has a delivery time, which a level overrides
	recall  bool // it recalls another message
	light   bool // it names light queues
	inner   bool // it claims to be an inner batch
	ordered bool // it has an ordering key

	keys          spool.Keys
	twoKeys       bool   // one of the properties in keys occurs twice
	asker         []byte // the client that waits for a reply to it
	transactionID []byte
	markedHalf    bool   // it has TRAN_MSG=true, which stays after the commit
	checked       bool   // it has the marks of a half message that was checked
	diverted      bool   // it has REAL_TOPIC, so a broker has stored it before
	leveled       bool   // DELAY is neither 0 nor negative
	hasLevel      bool   // it has DELAY, with any value
	priority      []byte // nil if it has none
	prioritized   bool   // staging has moved it to the queue of its priority
	ttl           []byte // see outcome.PropertyTTL; nil if it has none
	keptLevel     []byte // see duetime.PropertyLevel
	forwarded     bool   // a sidecar has forwarded it
	relayed       bool   // it names the edge that wrote it
	httpRequest   bool   // a relay has stored it
	moved         bool   // staging has moved it to the queue of its edge
	downlinked    bool
	marked        bool // it has the landing.Mark that an input gave an earlier record
}

// scan sets t from the properties that matter to the store, and returns t.
func (t *traits) scan(flag message.SysFlag, props []byte) *traits {
	*t = traits{}
	t.wait = true
	message.EachProperty(props, func(name, value []byte) bool {
		t.read(name, value)
		return true
	})
	t.delayed = t.leveled || t.timer
	// A consumer that republishes a committed message passes its TRAN_MSG on, together with the id that a broker gave it.
	t.half = flag.Transaction() == message.TransactionPrepared || t.markedHalf && t.transactionID == nil
	return t
}

func (t *traits) read(name, value []byte) {
	switch string(name) {
	case message.PropertyWait:
		t.wait = string(value) != "false"
	case message.PropertyUniqueKey:
		t.setKey(&t.keys.Unique, value)
	case message.PropertyKeys:
		t.setKey(&t.keys.Others, value)
	case message.PropertyTags:
		t.setKey(&t.keys.Tags, value)
	case message.PropertyMessageRegion, message.PropertyTraceOn, message.PropertyCluster, message.PropertyPopCheckPoint:
		t.restamp = true
	case message.PropertyTransactionPrepared:
		t.markedHalf = bytes.EqualFold(value, []byte("true"))
	case message.PropertyTransactionID:
		t.transactionID = value
	case message.PropertyTransactionCheckTimes, message.PropertyTransactionPreparedOffset:
		t.checked = true
	case message.PropertyRealTopic:
		t.diverted = true
	case message.PropertyReplyToClient:
		t.asker = value
	case message.PropertyDelay:
		level, err := strconv.ParseInt(string(value), 10, 32)
		t.leveled = level > 0 || err != nil // the scheduler rejects a malformed level
		t.hasLevel = true
	case message.PropertyShardingKey:
		t.ordered = true
	case message.PropertyPriority:
		t.priority = value
	case message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis:
		t.timer = true
	case message.PropertyTimerDeleteUniqueKey:
		t.recall = true
	case message.PropertyInnerMultiDispatch, message.PropertyInnerMultiQueueOffset:
		t.light = true
	case message.PropertyInnerNum:
		t.inner = true
	case duetime.PropertyLevel:
		t.keptLevel = value
	case outcome.PropertyTTL:
		t.ttl = value
	case cargo.PropertyEdge:
		t.forwarded = true
	case propertyOrigin:
		t.relayed = true
	case cargo.PropertyMark:
		t.marked = t.marked || landing.IsInputMark(value)
	case httpprops.RelayRequest:
		t.httpRequest = true
	case origin.PropertyFrom:
		t.downlinked = true
	}
}

func (t *traits) setKey(key *[]byte, value []byte) { *key, t.twoKeys = value, t.twoKeys || *key != nil }

// storedKeys returns the keys that the message has in the log, or nil if staging may have changed them.
func (t *traits) storedKeys(o *stageOptions) *spool.Keys {
	if t.keys.Unique == nil || t.twoKeys || t.half || t.delayed || len(o.extra) > 0 {
		return nil
	}
	return &t.keys
}
