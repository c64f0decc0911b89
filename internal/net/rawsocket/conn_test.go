package rawsocket

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"
)

func TestConcurrentWritesToAWrappedConnArriveWhole(t *testing.T) {
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		const writers, size = 4, 1 << 20
		near, far = WrapConn(near), WrapConn(far)
		var running sync.WaitGroup
		defer running.Wait()
		for id := range byte(writers) {
			running.Go(func() {
				if _, err := near.Write(bytes.Repeat([]byte{id}, size)); err != nil {
					t.Error(err)
				}
			})
		}
		got := make([]byte, size)
		for range writers {
			if _, err := io.ReadFull(far, got); err != nil || bytes.Count(got, got[:1]) != size {
				t.Errorf("the writes are mixed or lost: %v", err)
			}
		}
	})
}
