package controller

import (
	"context"
	"errors"
	"time"
)

// probeInterval is the pause between two tests of the disk. Each writes one page: 35 MB a day with pages of 4 KiB.
const probeInterval = 10 * time.Second

// watchDisk tests the storage until ctx ends or done is closed, and returns its failure. The first test clears
// an earlier failure. It comes late enough for Raft to have repeated the write that failed.
//
// A voter with a full disk stays in Raft while its writes succeed, because all disks of a group tend to fill together.
func (c *Controller) watchDisk(ctx context.Context, done <-chan struct{}) error {
	timer := time.NewTimer(min(c.o.Timeout, probeInterval))
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-done:
			return nil
		case <-ctx.Done():
			return nil
		}
		timer.Reset(probeInterval)
		err := c.storage.probe()
		c.setFailure(err)
		switch m := c.member.Load(); {
		case err == nil:
		case !errors.Is(err, errFull):
			return err
		case m != nil:
			c.handOver(m)
		}
	}
}

func (c *Controller) setFailure(err error) {
	if err == nil {
		c.failure.Store(nil)
	} else {
		c.failure.Store(new(err.Error()))
	}
}

// diskFault says why this controller cannot rely on its storage, or returns "".
func (c *Controller) diskFault() string {
	if text := c.failure.Load(); text != nil {
		return *text
	}
	return ""
}
