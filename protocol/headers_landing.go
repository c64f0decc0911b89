package protocol

// OpenLandingRequest (7301) asks for the cursor of a source, and for the right to move it.
type OpenLandingRequest struct {
	Topic  string // that the asker may send to; it need not exist
	Edge   string
	Source string // among those of the edge, with its epoch; the broker does not look into it
}

func (h *OpenLandingRequest) bind(b *binder) {
	b.str("topic", &h.Topic, required)
	b.str("edge", &h.Edge, required)
	b.str("source", &h.Source, required)
}

// FieldFormerCursor is an optional field of OpenLanding. If it names another cursor than the request's own, as after
// a change of the edge id or the user, the response describes that one, and has no ticket.
const FieldFormerCursor = "cursor"

// FieldDerives is an optional field of the response to OpenLanding. It says that the broker accepts the entries of
// cargo.AppendDerivedEntry. Any other broker rejects them as malformed.
const FieldDerives = "derives"

// OpenLandingResponse is its answer. All that it says has landed is durable.
type OpenLandingResponse struct {
	Store       string // another one when the broker has lost its cursors
	Cursor      string // made of user, edge and source
	Ticket      int64  // requests with an earlier one land nothing any more
	Next        int64  // behind the last sequence number that has landed; 0: none has
	Fingerprint int64  // that came with that message
	Boot        int64  // differs after each start of the broker; optional
	MaxBody     int32  // largest message body that the broker accepts, in bytes; optional
}

func (h *OpenLandingResponse) bind(b *binder) {
	b.str("store", &h.Store, required)
	b.str("cursor", &h.Cursor, required)
	b.i64("ticket", &h.Ticket, required)
	b.i64("next", &h.Next, required)
	b.i64("fingerprint", &h.Fingerprint, required)
	b.i64("boot", &h.Boot, optional)
	b.i32("maxBody", &h.MaxBody, optional)
}

// LandMessagesRequest (7302) stores the messages of its body, see package cargo.
type LandMessagesRequest struct {
	OpenLandingRequest
	QueueID     int32
	Ticket      int64
	After       int64  // where the cursor must be
	Compression string // of the body; optional
	Size        int32  // of the plain body, in bytes
}

func (h *LandMessagesRequest) bind(b *binder) {
	h.OpenLandingRequest.bind(b)
	b.i32("queueId", &h.QueueID, required)
	b.i64("ticket", &h.Ticket, required)
	b.i64("after", &h.After, required)
	b.str("compression", &h.Compression, optional)
	b.i32("size", &h.Size, required)
}

// LandMessagesResponse is its answer. A code other than Success is about the first message
// that has not landed.
type LandMessagesResponse struct {
	Landed     int32 // messages from the beginning on that are durable
	RetryAfter int64 // ms; optional
}

func (h *LandMessagesResponse) bind(b *binder) {
	b.i32("landed", &h.Landed, required)
	b.i64("retryAfter", &h.RetryAfter, optional)
}

// TallyLandedRequest (7303) asks what a queue holds of a source. LandedTally is the answer.
type TallyLandedRequest struct {
	OpenLandingRequest
	QueueID  int32
	Offset   int64 // in the broker's queue, to look from
	From, To int64 // sequence numbers of interest: the first, and behind the last
	Singly   bool  // each message is a run of its own; optional
}

func (h *TallyLandedRequest) bind(b *binder) {
	h.OpenLandingRequest.bind(b)
	b.i32("queueId", &h.QueueID, required)
	b.i64("offset", &h.Offset, required)
	b.i64("from", &h.From, required)
	b.i64("to", &h.To, required)
	b.flagIfSet("singly", &h.Singly)
}

// A LandedTally is what a part of a queue holds of a source.
type LandedTally struct {
	Runs []LandedRun `json:"runs"`
	Next int64       `json:"next"` // queue offset to go on from
	Min  int64       `json:"min"`  // of the queue
	Max  int64       `json:"max"`
	// Stamps says that the broker's tables leave out the replayed messages that they have; see cargo.PropertyReplay.
	Stamps bool `json:"stamps,omitempty"`
}

// A LandedRun is messages whose sequence numbers follow each other.
type LandedRun struct {
	From         int64 `json:"from"`
	Count        int64 `json:"count"`
	Fingerprints int64 `json:"fingerprints"` // folded by cargo.Fold
	Bodies       int64 `json:"bodies"`       // their CRCs, likewise
}
