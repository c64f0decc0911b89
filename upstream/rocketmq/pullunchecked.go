package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// This file is for brokers that check no epochs: Apache's, and early releases of Sluice. Unlike the SDK's consumers, a
// downlink must work there for a user who may only subscribe, and without the resets that are pushed to members.

var errBehind = errors.New("the broker has not reached the downlink's position yet")

// verify corrects the position after a time in which the broker may have lost data, or the group may have been moved.
// pulled is the response to a pull from that position.
func (p *puller) verify(ctx context.Context, pulled client.PullResult) error {
	if p.at.Next > pulled.Max {
		if pulled.Status != client.PullOffsetIllegal {
			return errBehind
		}
		return p.rewind(ctx, pulled.Min, pulled.Max)
	}
	if last := p.at.Epoch.End - 1; last >= pulled.Min {
		intact, err := p.hasMessage(ctx, p.at.Epoch)
		if err != nil {
			return err
		} else if !intact {
			return p.rewind(ctx, pulled.Min, last)
		}
	}
	return p.followGroup(ctx, pulled.Max)
}

// hasMessage reports whether the queue has the message that an epoch names, or has deleted it by retention.
func (p *puller) hasMessage(ctx context.Context, e queueepoch.Epoch) (bool, error) {
	// This saves downloading a message. Apache's broker denies it to a user who may only subscribe.
	newer, err := p.client.OffsetByTime(ctx, p.queue, time.UnixMilli(e.Stored+1))
	if err == nil && newer >= e.End {
		return true, nil
	}
	r, err := p.peek(ctx, e.End-1)
	return e.End <= r.Min || len(r.Messages) > 0 && e.Identifies(r.Messages[0].PhysicalOffset, r.Messages[0].StoreTimestamp), err
}

// rewind reports a loss, and moves to the first offset in [low, high) whose message is newer than all pulled ones, or
// to high. An unreadable message counts as newer, so that none is skipped.
func (p *puller) rewind(ctx context.Context, low, high int64) error {
	if err := p.confirmMaster(ctx); err != nil {
		return err
	}
	stored := p.at.Epoch.Stored
	if stored == 0 { // new messages cannot be told from old ones, so one batch is repeated
		low = max(low, high-pullBatch)
	}
	for low < high {
		middle := low + (high-low)/2
		r, err := p.peek(ctx, middle)
		if err != nil {
			return err
		}
		if len(r.Messages) > 0 && r.Messages[0].StoreTimestamp <= stored {
			low = middle + 1
		} else {
			high = middle
		}
	}
	p.ReportGap(fetch.Lost, 0)
	p.moveTo(high, queueepoch.Epoch{Stored: stored})
	return nil
}

// followGroup follows a reset that shows only in the group's offset: Apache 4 only commits, and Apache 5 forgets its
// announcement at a restart. A higher offset may also mean that this edge was restored. Commands that an operator has
// skipped must not run, so the downlink follows it and reports the gap.
func (p *puller) followGroup(ctx context.Context, end int64) error {
	committed, _, err := p.client.CommittedOffset(ctx, p.Group, p.queue)
	if err != nil || committed == 0 || committed == p.at.Next || committed == p.committed { // 0 also means an unknown group
		return err
	}
	if announces, err := p.client.AnnouncesResets(ctx, p.queue); announces || err != nil {
		return err
	}
	running := p.committed != noCommit
	switch {
	case committed > end: // no reset goes there
	case committed > p.at.Next:
		if !running {
			p.ReportGap(fetch.Moved, committed-p.at.Next)
		}
		p.moveTo(committed, p.at.Epoch)
	case !running:
		if lost, err := p.commitLost(ctx, committed); lost || err != nil {
			return err
		}
		p.Logger().Warn("the group's offset has gone back, by a reset or a crash of the broker; fetching messages again", "queue", p.part)
		p.moveTo(committed, queueepoch.Epoch{})
	}
	return nil
}

// commitLost reports whether a crash of this host explains a lower offset of the group: it is one batch behind at most.
func (p *puller) commitLost(ctx context.Context, committed int64) (bool, error) {
	end := p.at.Epoch.End
	if end-committed <= pullBatch {
		return true, nil
	}
	// A batch of selected messages can span any number of offsets.
	r, err := p.client.Pull(ctx, client.PullRequest{Queue: p.queue, Group: p.Group, Subscription: p.Tags, Offset: committed, Max: pullBatch})
	return r.Next >= end, err
}

// peek pulls the message at an offset, whatever its tag.
func (p *puller) peek(ctx context.Context, offset int64) (client.PullResult, error) {
	result, err := p.client.Pull(ctx, client.PullRequest{Queue: p.queue, Group: p.Group, Offset: offset, Max: 1})
	if err != nil {
		return result, fmt.Errorf("cannot read offset %d: %w", offset, err)
	}
	return result, nil
}
