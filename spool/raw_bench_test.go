package spool

import (
	"errors"
	"fmt"
	"testing"
)

// BenchmarkFollow copies a log of 1 KiB messages to a running follower, which commits each piece.
func BenchmarkFollow(b *testing.B) {
	for _, piece := range []int{16 << 10, 1 << 20} {
		b.Run(fmt.Sprint(piece>>10, "KiB"), func(b *testing.B) {
			o := Options{Dir: b.TempDir(), Flush: FlushAsync, SegmentBytes: 64 << 20, PackQueues: true}
			leader := openRole(b, o, Leader)
			var batch Batch
			for m, queues := msg(string(make([]byte, 1024))), benchQueues(leader, 8); leader.End() < int64(b.N)*int64(piece); {
				benchBatch(b, leader, &batch, queues, 256, m)
			}
			commitAll(b, leader)
			o.Dir = b.TempDir()
			follower := openRole(b, o, Follower)
			start(b, follower)
			buf := make([]byte, 0, piece+8)
			b.SetBytes(int64(piece))
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				data, _, readErr := leader.ReadRaw(buf, follower.End(), piece)
				end, err := follower.AppendRaw(follower.End(), data)
				if err = errors.Join(readErr, err, follower.Commit(end)); err != nil {
					b.Fatal(err)
				}
			}
			b.StopTimer()
		})
	}
}
