package broker

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// sendDuringFlush sends three bursts over one connection while the flush of the first hangs. That flush then
// succeeds, and later ones end with laterErr.
func sendDuringFlush(t *testing.T, laterErr error) (e *engine, responses []*protocol.Command, flushes int32) {
	dir := t.TempDir()
	disk, onDisk := faultyDisk(t, dir)
	e = start(t, dir, onDisk)
	e.storeFails = laterErr != nil
	e.createTopic("t", 1)
	synctest.Wait()
	var syncs atomic.Int32
	first := make(chan struct{})
	disk.SetHook(onLog(faultfs.Sync, func(faultfs.Op) error {
		if syncs.Add(1) > 1 {
			return laterErr
		}
		<-first
		return nil
	}))
	var pending []<-chan *protocol.Command
	for i := range 3 {
		before := e.spool.End()
		pending = append(pending, e.later(protocol.SendMessageV2, sendHeader("t", 0, ""), []byte("x")))
		if synctest.Wait(); e.spool.End() == before || len(pending[0]) > 0 {
			t.Errorf("send %d was not appended during the flush, or the first was acknowledged before it", i)
		}
	}
	close(first)
	for _, response := range pending {
		responses = append(responses, e.await(response))
	}
	return e, responses, syncs.Load()
}

func TestSendsDuringAFlushShareTheNext(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, responses, flushes := sendDuringFlush(t, nil)
		for i, response := range responses {
			var h protocol.SendMessageResponse
			e.want(response, protocol.Success)
			if e.decode(response, &h); h.QueueOffset != int64(i) {
				t.Errorf("send %d has the offset %d", i, h.QueueOffset)
			}
		}
		if stored := e.broker.Totals().Stored; flushes != 2 || stored != 3 {
			t.Errorf("%d flushes for %d messages, want 2 for 3", flushes, stored)
		}
	})
}

func TestFailedFlushFailsOnlyTheSendsThatNeedIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, responses, _ := sendDuringFlush(t, syscall.EIO)
		e.want(responses[0], protocol.Success)
		for _, response := range responses[1:] {
			if e.want(response, protocol.ServiceNotAvailable); !strings.HasSuffix(response.Remark, protocol.RemarkUnknown) {
				t.Errorf("remark %q does not say that the outcome is unknown", response.Remark)
			}
		}
		if totals := e.broker.Totals(); totals.Stored != 1 || totals.Refused != 2 {
			t.Errorf("totals %+v, want 1 stored and 2 refused", totals)
		}
	})
}

func TestFailedFlushOfAPutSaysThatTheOutcomeIsUnknown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		disk, onDisk := faultyDisk(t, dir)
		e := start(t, dir, onDisk)
		e.storeFails = true
		e.createTopic("t", 1)
		synctest.Wait()
		disk.SetHook(onLog(faultfs.Sync, func(faultfs.Op) error { return syscall.EIO }))
		_, err := e.broker.Put(t.Context(), "t", somewhere, []message.Message{{Body: []byte("x")}})
		if !errors.Is(err, ErrAppended) || !strings.HasSuffix(protocol.AsError(err).Remark, protocol.RemarkUnknown) {
			t.Errorf("error %v", err)
		}
	})
}
