// Package message decides the bytes of a RocketMQ message: the record in the
// commit log, which is also the body of a pull answer and the replication
// stream; properties; batch bodies; message ids; tag hashes; names.
//
// It is pure data: no input or output, no clocks, no state.
package message

import "net/netip"

// SysFlag is the bit set of a record's sysFlag field (RocketMQ message model,
// "sysFlag bits").
type SysFlag int32

// Bits of SysFlag. The transaction type and the compression are small numbers
// inside the flag: compare them after masking.
const (
	Compressed          SysFlag = 0x1
	MultiTags           SysFlag = 0x2
	TransactionPrepared SysFlag = 0x4
	TransactionCommit   SysFlag = 0x8
	TransactionRollback SysFlag = 0xC
	TransactionMask     SysFlag = 0xC
	BornHostV6          SysFlag = 0x10
	StoreHostV6         SysFlag = 0x20
	NeedUnwrap          SysFlag = 0x40
	InnerBatch          SysFlag = 0x80
	CompressionLZ4      SysFlag = 0x100
	CompressionZstd     SysFlag = 0x200
	CompressionZlib     SysFlag = 0x300
	CompressionMask     SysFlag = 0x700
)

// Transaction is the transaction type: 0, TransactionPrepared,
// TransactionCommit or TransactionRollback.
func (f SysFlag) Transaction() SysFlag { return f & TransactionMask }

// maxTimestamp is the end of the year 9999, in ms since 1970.
const maxTimestamp = 253_402_300_799_999

// ValidTimestamp reports whether ms since 1970 is a time from then up to the year 9999.
func ValidTimestamp(ms int64) bool { return ms >= 0 && ms <= maxTimestamp }

// A Message is one message. Body and Properties may alias a buffer of the
// caller or, after Decode, the record.
type Message struct {
	Topic                     string
	QueueID                   int32
	Flag                      int32 // free for the application
	SysFlag                   SysFlag
	BornTimestamp             int64 // ms since 1970, the producer's clock
	BornHost                  netip.AddrPort
	StoreTimestamp            int64 // ms since 1970, the store's clock
	StoreHost                 netip.AddrPort
	ReconsumeTimes            int32
	PreparedTransactionOffset int64
	Body                      []byte // as sent: compressed when SysFlag says so
	// Properties is the encoded text name\x01value\x02…, without the record
	// CRC that may end it in a record.
	Properties []byte

	// The position in its queue and in the commit log. AppendRecord encodes
	// them, Decode sets them.
	QueueOffset    int64
	PhysicalOffset int64
	// BodyCRC and StoreSize are set by Decode only.
	BodyCRC   uint32
	StoreSize int32 // bytes of the whole record

	// CopyID tells apart the copies of a cloned store. It is not part of a record: a sidecar sets it
	// before it forwards the message. Zero means unknown.
	CopyID uint64
	// BornShift and StoreShift are the ms by which a sidecar corrects the two times when it forwards the message.
	// They are not part of a record, and whatever identifies the message ignores them.
	BornShift, StoreShift int64
}

// BornAtInput is the PreparedTransactionOffset of a message whose born time is from a sidecar's input, not from its producer.
const BornAtInput = -1

// CorrectedBornTime returns the born time that an upstream gets, in ms since 1970.
func (m *Message) CorrectedBornTime() int64 { return m.BornTimestamp + m.BornShift }

// CorrectedStoreTime returns the store time that an upstream gets, in ms since 1970.
func (m *Message) CorrectedStoreTime() int64 { return m.StoreTimestamp + m.StoreShift }

// Time returns when the message was born at its site, in ms since 1970. It is the time of its row in a table, and the
// one that a period selects by. A producer can state any born time, so the store time replaces an impossible one.
func (m *Message) Time() int64 {
	if born := m.CorrectedBornTime(); ValidTimestamp(born) {
		return born
	}
	return min(max(m.CorrectedStoreTime(), 0), maxTimestamp)
}

// Property returns the value of one property and whether it is there.
func (m *Message) Property(name string) (string, bool) {
	v, ok := Property(m.Properties, name)
	return string(v), ok
}

// SetProperty adds one property. A value that was there before loses to the
// new one when the text is parsed. The text is copied when it has no room.
func (m *Message) SetProperty(name, value string) {
	m.Properties = AppendProperty(m.Properties[:len(m.Properties):len(m.Properties)], name, value)
}

// Clone returns a deep copy: nothing in it aliases a buffer of m.
func (m *Message) Clone() *Message {
	c := *m
	c.Body = append([]byte(nil), m.Body...)
	c.Properties = append([]byte(nil), m.Properties...)
	return &c
}
