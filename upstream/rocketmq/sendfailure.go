package rocketmq

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A failureKind says why a plain send failed. Apache uses code 1 both for outages and for some
// invalid requests, and its proxy uses code 13 both for invalid messages and for topics that it
// cannot look up. Only the remark tells them apart. An unrecognised remark with code 1 is always
// transient, so an outage cannot produce dead letters.
type failureKind int

const (
	failureUnknown       failureKind = iota // transient; the messages may be stored
	failureException                        // like failureUnknown, but a smaller request may succeed
	failureNotStored                        // transient; nothing is stored
	failureIllegal                          // a message of the request is invalid, or the request is too large
	failureBatchSize                        // the batch is too large
	failureTopicType                        // the proxy expects another message type for the topic
	failureTopicUnknown                     // the proxy cannot determine the type of the topic
	failureTimersOff                        // the broker has timers disabled
	failureTimerRange                       // the due time is outside the broker's range
	failureTimerOverload                    // too many messages are due at the same time
)

// responseError returns the error in a response, or nil. Its remark is marked, because it may repeat a message or a login.
func responseError(resp *protocol.Command) error {
	err := resp.Err()
	if err == nil {
		return nil
	}
	_, remark, _ := strings.Cut(err.Error(), ": ")
	return redact.QuoteIn(err, remark)
}

// A sendFailure is a classified error of a plain send.
type sendFailure struct {
	kind      failureKind
	topicType topicType     // failureTopicType: the expected type
	maxBody   int           // failureIllegal: the broker's limit in bytes, 0 if not stated
	maxDelay  time.Duration // failureTimerRange: the broker's limit, 0 if not stated
}

// mayBeStored reports whether the broker may have stored the request despite the failure.
func (f sendFailure) mayBeStored() bool {
	return f.kind == failureUnknown || f.kind == failureException
}

// The remarks are those of Apache RocketMQ 5.4.0.
var (
	expectedTypeRemark = regexp.MustCompile(`expected type is (\w+)`)
	maxBodyRemark      = regexp.MustCompile(`body length limit (\d+)B`)
	maxDelayRemark     = regexp.MustCompile(`max delay (\d+)ms`)
	shedRemark         = regexp.MustCompile(`^\[(REJECTREQUEST|OVERLOAD|\w+_CLEAN_QUEUE)\]`) // dropped before processing
)

// classifySend classifies the error of a plain send.
func classifySend(err error) sendFailure {
	response, responded := errors.AsType[*protocol.Error](err)
	switch {
	case errors.Is(err, remoting.ErrTooLarge):
		return sendFailure{kind: failureIllegal}
	case errors.Is(err, remoting.ErrNotSent):
		return sendFailure{kind: failureNotStored}
	case !responded:
		return sendFailure{kind: failureUnknown}
	}
	switch response.Code {
	case protocol.SystemError:
		return sendFailure{kind: classifySystemError(response.Remark)}
	case protocol.MessageIllegal:
		return classifyIllegal(response.Remark)
	case protocol.SystemBusy:
		if shedRemark.MatchString(response.Remark) {
			return sendFailure{kind: failureNotStored}
		}
	case protocol.RequestCodeNotSupported, protocol.VersionNotSupported, protocol.NoPermission, protocol.TopicNotExist,
		protocol.SubscriptionGroupNotExist, protocol.InvalidParameter, protocol.NoBuyerID, protocol.NotInCurrentUnit,
		protocol.NotLeaderForQueue, protocol.GoAway:
		return sendFailure{kind: failureNotStored}
	}
	// A DLedger broker also says "busy" when it has appended a message and its quorum is late.
	return sendFailure{kind: failureUnknown}
}

func classifySystemError(remark string) failureKind {
	switch {
	case strings.Contains(remark, "timer message is not enabled"):
		return failureTimersOff
	case strings.Contains(remark, "timer message is under flow control"):
		return failureTimerOverload
	case strings.Contains(remark, "message body size exceeded"), strings.Contains(remark, "message size exceeded"):
		return failureBatchSize
	case strings.Contains(remark, "LMQ_CONSUME_QUEUE_NUM_EXCEEDED"):
		return failureIllegal
	case strings.Contains(remark, "in-sync replicas not enough"), strings.Contains(remark, "broker unable to service"),
		strings.Contains(remark, "create mapped file failed"):
		return failureNotStored
	case strings.HasPrefix(remark, "java."):
		return failureException
	}
	return failureUnknown
}

func classifyIllegal(remark string) sendFailure {
	if match := expectedTypeRemark.FindStringSubmatch(remark); match != nil {
		if expected := topicType(match[1]); expected.known() {
			return sendFailure{kind: failureTopicType, topicType: expected}
		}
		return sendFailure{kind: failureTopicUnknown}
	}
	if strings.Contains(remark, "timer message illegal") {
		millis := numberIn(remark, maxDelayRemark, math.MaxInt64/int64(time.Millisecond))
		return sendFailure{kind: failureTimerRange, maxDelay: time.Duration(millis) * time.Millisecond}
	}
	return sendFailure{kind: failureIllegal, maxBody: int(numberIn(remark, maxBodyRemark, math.MaxInt32))}
}

// numberIn returns the number that pattern captures in remark, or 0 if there is none up to limit.
func numberIn(remark string, pattern *regexp.Regexp, limit int64) int64 {
	match := pattern.FindStringSubmatch(remark)
	if match == nil {
		return 0
	}
	n, err := strconv.ParseInt(match[1], 10, 64)
	if err != nil || n > limit {
		return 0
	}
	return n
}
