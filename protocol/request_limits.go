package protocol

import "fmt"

// Limits of a request, in bytes.
const (
	// maxRequestHeader has space for the largest properties or key-value setting with every byte escaped.
	maxRequestHeader = 512 << 10
	// maxRequestString bounds one string of a body, which tables keep and errors repeat.
	maxRequestString = 512 << 10
	// A body may decode to requestGrowth times its size plus requestSlack, and to maxDecoded at most.
	requestGrowth = 32
	requestSlack  = 4 << 10
	maxDecoded    = 48 << 20
	// compressedGrowth is how much more a compressed registration may decode to.
	compressedGrowth = 10
)

// UnmarshalRequest is Unmarshal for a body that a client has sent to a server. It fails as soon as v
// would take more memory than Command.DecodedSize, or a string has more than 512 KiB.
func UnmarshalRequest(body []byte, v any) error {
	return requestDecoder(len(body)).unmarshal(body, v)
}

func requestDecoder(size int) *decoder {
	return &decoder{limit: decodedLimit(size), maxString: maxRequestString}
}

func decodedLimit(size int) int {
	return int(min(requestGrowth*int64(size)+requestSlack, maxDecoded))
}

// DecodedSize returns the most bytes of memory that UnmarshalRequest or ScanRegisterBrokerBody can turn
// the body of a request into. It is 0 for messages, and for a body that is not a JSON object or list.
func (c *Command) DecodedSize() int {
	if c.carriesMessages() {
		return 0
	}
	s := jsonScanner{b: c.Body}
	switch first := s.peek(); {
	case first == '{', first == '[':
		return decodedLimit(len(c.Body))
	case c.RequestCode() == RegisterBroker:
		return decodedLimit(compressedGrowth * len(c.Body))
	}
	return 0
}

// CheckHeaderSize returns an error if a request that came in a frame of frameSize bytes has a header
// of more than 512 KiB. Handlers copy, keep and repeat its fields.
func (c *Command) CheckHeaderSize(frameSize int) *Error {
	size := frameSize - len(c.Body)
	if size <= maxRequestHeader {
		return nil
	}
	err := &Error{Code: InvalidParameter, Remark: fmt.Sprintf("the header has %d bytes, and the limit is %d", size, maxRequestHeader)}
	if c.carriesMessages() {
		err.Code = MessageIllegal
	}
	return err
}

func (c *Command) carriesMessages() bool {
	switch c.RequestCode() {
	case SendMessage, SendMessageV2, SendBatchMessage, SendReplyMessage, SendReplyMessageV2, LandMessages:
		return true
	default:
		return false
	}
}
