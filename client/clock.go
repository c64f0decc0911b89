package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/timeshift"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// ErrNoClock is wrapped when a broker answers and does not tell its time.
var ErrNoClock = errors.New("the broker does not tell its time")

// BrokerTime is the time by the clock that gives the messages of a queue their store times.
// Sluice's broker tells it to whoever may see the topic. Apache's has it, to a second, in
// its runtime information, which under access control takes the right to read the cluster.
func (c *Client) BrokerTime(ctx context.Context, mq protocol.MessageQueue) (time.Time, error) {
	reading, err := c.BrokerClock(ctx, mq)
	return reading.Now, err
}

// A BrokerClock is a reading of a broker's clock.
type BrokerClock struct {
	Now        time.Time
	correction timeshift.Correction
}

// StoredAt returns when a message was stored, by the same clock as Now. That differs from its store time if a Sluice
// broker has seen its clock being set in between, or has had the message for longer than that time says.
func (b BrokerClock) StoredAt(m *message.Message) time.Time {
	return time.UnixMilli(b.correction.StoredAt(m.PhysicalOffset, m.StoreTimestamp))
}

// BrokerClock is BrokerTime for a caller that needs the ages of messages.
func (c *Client) BrokerClock(ctx context.Context, mq protocol.MessageQueue) (BrokerClock, error) {
	request := protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: c.ns.wrap(mq.Topic), QueueID: mq.QueueID}, nil)
	request.AddField(protocol.FieldClock, "?")
	resp, err := c.callMaster(ctx, mq, request)
	if err != nil {
		return BrokerClock{}, err
	}
	told, _ := resp.Fields.Get(protocol.FieldClock)
	if ms, err := strconv.ParseInt(string(told), 10, 64); err == nil {
		shifts, _ := resp.Fields.Get(protocol.FieldClockShifts)
		bound, _ := resp.Fields.Get(protocol.FieldClockBound)
		correction := timeshift.Correction{Shifts: timeshift.Parse(string(shifts)), Bound: timeshift.ParseBound(string(bound))}
		return BrokerClock{time.UnixMilli(ms), correction}, nil
	}
	resp, err = c.callMaster(ctx, mq, protocol.NewRequest(protocol.GetBrokerRuntimeInfo, nil, nil))
	if refusal, ok := errors.AsType[*protocol.Error](err); ok && refusal.Code != protocol.SystemBusy {
		return BrokerClock{}, fmt.Errorf("%w: %w", ErrNoClock, err)
	} else if err != nil {
		return BrokerClock{}, err
	}
	now, err := timeOfRuntime(resp.Body)
	return BrokerClock{Now: now}, err
}

// timeOfRuntime adds how long a broker has run to when it started.
func timeOfRuntime(body []byte) (time.Time, error) {
	var info struct{ Table map[string]string }
	var booted int64
	var days, hours, minutes, seconds time.Duration
	err := json.Unmarshal(body, &info)
	if err == nil {
		_, err = fmt.Sscanf(info.Table["bootTimestamp"]+" "+strings.ReplaceAll(info.Table["runtime"], ",", ""),
			"%d [ %d days %d hours %d minutes %d seconds ]", &booted, &days, &hours, &minutes, &seconds)
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: runtime information: %w", ErrNoClock, err)
	}
	return time.UnixMilli(booted).Add((days*24+hours)*time.Hour + minutes*time.Minute + seconds*time.Second), nil
}
