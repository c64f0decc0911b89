package broker

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

func tinyBatch(t *testing.T, size int) []byte {
	entry := batchBody(t, message.Message{Body: []byte("x")})
	return bytes.Repeat(entry, size/len(entry))
}

func TestFootprintCoversWhatIsStaged(t *testing.T) {
	d, longTopic := newDirectSender(t), strings.Repeat("t", 127)
	for name, req := range map[string]*protocol.Command{
		"small message":             decodedSend(t, longTopic, false, []byte("x")),
		"large message":             decodedSend(t, "t", false, make([]byte, 1<<20)),
		"message that is no batch":  decodedSend(t, "t", false, tinyBatch(t, 100_000)),
		"batch of one":              decodedSend(t, longTopic, true, tinyBatch(t, 23)),
		"tiny messages":             decodedSend(t, "t", true, tinyBatch(t, 100_000)),
		"tiny messages, long topic": decodedSend(t, longTopic, true, tinyBatch(t, 100_000)),
	} {
		s := d.stream.(*sendStream)
		s.StagingSize(req, len(req.AppendTo(nil)))
		s.Request(req, new(remoting.Writer))
		if b := &s.staged.batch; b.Len() != s.next.messages || b.Size() > s.next.records || s.next.records > b.Size()*5/4+1024 {
			t.Errorf("%s: estimated %+v, staged %d messages of %d bytes", name, s.next, b.Len(), b.Size())
		}
		s.Flush(new(remoting.Writer))
	}
}

func TestBatchWaitsForStagingMemory(t *testing.T) {
	simulate(t, func(t *testing.T) {
		budget := membudget.New(membudget.Default)
		e := start(t, t.TempDir(), func(o *Options, so *spool.Options) { o.Budget, so.SegmentBytes = budget, 4<<20 })
		others, h := budget.Lease(membudget.Staging), sendHeader("t", 0, "")
		others.TryGrow(12 << 20)
		h.Batch = true
		p := e.join(t)
		stored := p.later(protocol.SendBatchMessage, h, tinyBatch(t, 200_000))
		synctest.Wait()
		if first := e.join(t).mustSend("t", 0, "", "small"); first.QueueOffset != 0 || budget.Usage()[membudget.Staging].Waiting != 1 {
			t.Errorf("a small send got offset %d beside %+v", first.QueueOffset, budget.Usage())
		}
		others.Release()
		p.want(p.await(stored), protocol.Success)
	})
}

func TestBatchThatCanNeverFitIsToldTheLimit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := start(t, t.TempDir(), nil).join(t)
		got := p.sendBatch(strings.Repeat("t", 127), 0, tinyBatch(t, 4<<20))
		if p.want(got, protocol.MessageIllegal); !strings.Contains(got.Remark, "the limit for one request is 53477376") {
			t.Errorf("the remark is %q", got.Remark)
		}
	})
}
