package protocol

// The ext fields by which a producer's retries are stored once; see docs/contributing/extensions.md, "Numbered sends".
const (
	// FieldSequence is SendMessageRequest.Sequence.
	FieldSequence = "SLUICE_SEQUENCE"
	// FieldRepeated is in the response to a numbered send, and counts the messages that were stored before.
	// A server that does not send it may have stored a retry again.
	FieldRepeated = "SLUICE_REPEATED"
)

// RemarkUnknown ends the remark of a failed send whose messages may be stored nevertheless.
const RemarkUnknown = "the outcome is unknown"
