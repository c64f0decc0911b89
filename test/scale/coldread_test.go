//go:build system

package scale

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/test/harness"
)

// Sends are acknowledged while more readers than the broker has processors wait for the disk.
// The disk blocks these reads until all sends are done, so no timing is involved.
func TestSendsGoOnBesideColdReaders(t *testing.T) {
	const readers, segmentBytes = 4, 4 << 20
	t.Setenv("GOMAXPROCS", "2")
	disk, dir := mountLossy(t, filledStore(t, "4MiB", 48<<20))
	s := harness.NewServer(t, dir, "flush: sync, max_message: 1MiB, store: {segment: 4MiB}")
	s.Start()

	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	blocking, unblock := context.WithCancel(ctx)
	defer unblock()
	var blocked [readers]atomic.Bool // by segment
	disk.BeforeRead(func(op faultfs.Op) {
		// Retention reads the first record of a segment; that must not count as a reader.
		if offset, ok := logOffset(op); ok && offset < readers*segmentBytes && op.Off >= segmentBytes/8 {
			blocked[offset/segmentBytes].Store(true)
			<-blocking.Done()
		}
	})
	var pulls errgroup.Group
	var finished atomic.Int32
	for i := range int64(readers) {
		pulls.Go(func() error {
			defer finished.Add(1)
			return pullCold(ctx, s.Broker, (i*segmentBytes+segmentBytes*3/4)/onDisk/topicQueues) // in segment i
		})
		must(t, harness.Eventually(func(context.Context) error {
			if !blocked[i].Load() {
				return fmt.Errorf("reader %d has not reached the disk", i)
			}
			return nil
		}))
	}

	_, err := flow{addr: s.Broker, request: sends(coldTopic, topicQueues, bodySize), connections: 4, burst: 8, count: 2000}.run(t.Context())
	must(t, err)
	if finished.Load() > 0 || blocking.Err() != nil {
		t.Error("the sends did not finish while the readers waited for the disk")
	}
	unblock()
	must(t, pulls.Wait())
	s.Child.Stop()
}

// pullCold pulls from the first queue of the cold topic, and fails unless it gets messages.
func pullCold(ctx context.Context, addr string, offset int64) error {
	response, err := harness.Ask(ctx, addr, protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte("scale"), Topic: []byte(coldTopic), QueueOffset: offset, MaxMsgNums: 1,
		SysFlag: protocol.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte("TAG"),
	})
	if err != nil {
		return err
	}
	return response.Err()
}
