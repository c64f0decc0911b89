package pop

import (
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// taken is what one queue gave.
type taken struct {
	records spool.Records
	place
	retry   byte
	start   int64
	offsets []int64
	end     int64  // log offset of the last record
	order   *order // nil unless ordered
}

// note keeps the places of the records.
func (k *taken) note() {
	k.records.Each(func(record []byte) bool {
		v, err := message.ViewOf(record)
		if err == nil {
			k.offsets = append(k.offsets, offsetIn(k.topic, v.QueueOffset(), v.Properties()))
			k.end = v.PhysicalOffset()
		}
		return err == nil
	})
}

// omit leaves messages out of the response.
func (k *taken) omit(unwanted func(offset int64) bool) {
	k.offsets = slices.DeleteFunc(k.offsets, unwanted)
}

// includes reports whether a record has not been omitted.
func (k *taken) includes(record []byte) bool {
	v, err := message.ViewOf(record)
	return err == nil && slices.Contains(k.offsets, offsetIn(k.topic, v.QueueOffset(), v.Properties()))
}

// offsetIn is a message's offset in the queue that it was read from. In a light queue it is
// another one than in its own.
func offsetIn(topic string, own int64, properties []byte) int64 {
	if !message.IsLightQueue(topic) {
		return own
	}
	message.EachLightQueue(properties, func(name []byte, offset int64) {
		if string(name) == topic {
			own = offset
		}
	})
	return own
}

// appendStarts and appendOffsets write startOffsetInfo and msgOffsetInfo.
func (t *taker) appendStarts(dst []byte) []byte {
	for i := range t.taken[:t.used] {
		k := &t.taken[i]
		dst = append(strconv.AppendInt(beginInfo(dst, k.retry), int64(k.queue), 10), ' ')
		dst = strconv.AppendInt(dst, k.start, 10)
	}
	return dst
}

func (t *taker) appendOffsets(dst []byte) []byte {
	for i := range t.taken[:t.used] {
		k := &t.taken[i]
		dst = strconv.AppendInt(beginInfo(dst, k.retry), int64(k.queue), 10)
		for j, offset := range k.offsets {
			dst = strconv.AppendInt(append(dst, " ,"[min(j, 1)]), offset, 10)
		}
	}
	return dst
}

func (t *taker) appendCounts(dst []byte) []byte {
	for i := range t.taken[:t.used] {
		if k := &t.taken[i]; k.order != nil {
			dst = k.order.appendCounts(dst, k.retry, k.queue)
		}
	}
	return dst
}
