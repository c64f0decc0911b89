package protocol

// PutMessagesRequest is the header of PutMessages, which stores messages in any queues of one topic, all or none.
// The body has their records, of which the queue id, the born time, the properties and the body count. The response
// is a JSON list with one result for each.
type PutMessagesRequest struct {
	Topic  string
	Queues int32 // of the topic, if the request creates it
	// Key, unless it is empty, identifies the request among those of its user and topic. The queue offset of each
	// record is then its rising number in the request, and Fingerprint stands for the request's content.
	// Without a body, the request only asks for the key: the response is QueryNotFound unless the broker has it.
	Key         string
	Fingerprint int64
}

func (h *PutMessagesRequest) bind(b *binder) {
	b.str("topic", &h.Topic, required)
	b.i32("queues", &h.Queues, required)
	b.str("key", &h.Key, optional)
	b.i64("fingerprint", &h.Fingerprint, required)
}

// FieldMeasure asks a ReadMessages request for the size of its records instead of the records, so that its sender can
// reserve their memory first. A successful response has the field with COUNT/BYTES.
//
// Otherwise ReadMessages is a pull that commits nothing, and whose consumer group may be empty.
const FieldMeasure = "SLUICE_MEASURE"
