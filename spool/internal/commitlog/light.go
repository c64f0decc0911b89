package commitlog

import "github.com/sluicemq/sluice/protocol/message"

// A message can be in light queues as well as in its own. It has one record, whose properties name
// those queues and its offset in each:
//
//	… INNER_MULTI_DISPATCH 1 %LMQ%a,%LMQ%b 2 INNER_MULTI_QUEUE_OFFSET 1 0000000000000000007,0000000000000000000 2 …
//
// The append fills in the offsets, so dispatch and recovery find all of a record's entries in the record.

// A lightOffset is the place in a batch for a message's offset in a light queue.
type lightOffset struct {
	entry  int
	target *Target
	digits int // position in Batch.buf
}

// AddLight is Add for a message that also goes to light queues, given in the order of its property INNER_MULTI_DISPATCH.
func (b *Batch) AddLight(t *Target, m *message.Message, light []*Target) (int, error) {
	c := *m
	var at int
	c.Properties, at = message.AppendLightOffsets(nil, m.Properties, len(light))
	i, err := b.Add(t, &c)
	if err != nil {
		return 0, err
	}
	e := &b.entries[i]
	e.summarized = false
	v, err := message.ViewOf(b.buf[e.start:e.end])
	if err != nil {
		return 0, err
	}
	first := e.end - (len(c.Properties) - at) // only the record CRC follows the properties
	if v.HasCRC() {
		first -= message.CRCSuffixLen
	}
	for k, target := range light {
		b.light = append(b.light, lightOffset{i, target, first + k*(message.LightOffsetDigits+1)})
	}
	return i, nil
}

// assignLight assigns the light queue offsets of entries [from, to).
func (b *Batch) assignLight(from, to int) {
	for _, p := range b.light {
		if from <= p.entry && p.entry < to {
			n := p.target.next
			for i := message.LightOffsetDigits - 1; i >= 0; i, n = i-1, n/10 {
				b.buf[p.digits+i] = '0' + byte(n%10)
			}
			p.target.next++
		}
	}
}

// unassignLight undoes assignLight.
func (b *Batch) unassignLight(from, to int) {
	for _, p := range b.light {
		if from <= p.entry && p.entry < to {
			p.target.next--
		}
	}
}
