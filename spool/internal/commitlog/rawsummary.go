package commitlog

import "github.com/sluicemq/sluice/protocol/message"

// summariesPerPush bounds the buffer of a rawSummarizer.
const summariesPerPush = 128

// A rawSummarizer makes the summaries of the records that a follower appends, while they are in the CPU's
// cache. Otherwise the dispatcher and the key index would each read, and parse, them again.
type rawSummarizer struct {
	// find returns the target of an existing queue, or nil. If it is nil itself, no summaries are made.
	find func(topic []byte, id int32) *Target
	keys KeyScanner
	buf  []Summary
}

// SetQueues tells a follower how to find the target of an existing queue. It must be called before the first append.
func (l *Log) SetQueues(find func(topic []byte, id int32) *Target) { l.writer.summarizer.find = find }

// addRun adds the summaries of verified raw records to recent. The caller holds the append lock.
func (z *rawSummarizer) addRun(data []byte, recent *recentRecords) {
	var v message.View
	for ; z.find != nil && v.Reset(data) == nil; data = data[v.Size():] {
		if target := z.targetOf(&v); target != nil {
			z.summarize(&v, target)
		}
		if len(z.buf) == summariesPerPush || len(data) == v.Size() {
			recent.add(z.buf)
			z.buf = z.buf[:0]
		}
	}
}

// targetOf returns the queue of a record, or nil if the dispatcher needs more than a summary: for a delayed message,
// one in light queues, and a queue's first, which may imply that its topic was deleted.
func (z *rawSummarizer) targetOf(v *message.View) *Target {
	if !Queued(v.SysFlag()) || v.QueueOffset() == 0 || string(v.Topic()) == message.TopicSchedule || message.HasLightOffsets(v.Properties()) {
		return nil
	}
	if target := z.find(v.Topic(), v.QueueID()); target != nil && target.valid {
		return target
	}
	return nil
}

func (z *rawSummarizer) summarize(v *message.View, target *Target) {
	ScanKeys(&z.keys, v.Topic(), v.Properties())
	z.buf = append(z.buf, Summary{
		Target: target, Offset: v.PhysicalOffset(), QueueOffset: v.QueueOffset(), StoreTime: v.StoreTimestamp(),
		TagsCode: z.keys.TagsCode, Size: int32(v.Size()), Queued: true,
	})
	s := &z.buf[len(z.buf)-1]
	s.keyCount = z.keys.copyHashes(&s.hashes)
}
