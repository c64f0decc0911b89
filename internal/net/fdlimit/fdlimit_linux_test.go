package fdlimit

import (
	"os"
	"syscall"
	"testing"
)

func setLimit(t *testing.T, n uint64) {
	t.Helper()
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: was.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was) })
}

// openWhile opens files until admits rejects one or there is no descriptor, and returns the number after the last admitted one.
func openWhile(t *testing.T, admits func(any) bool) (n int) {
	t.Helper()
	for {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return n
		}
		if !admits(f) {
			_ = f.Close()
			return n
		}
		t.Cleanup(func() { _ = f.Close() })
		n = int(f.Fd()) + 1
	}
}

func TestClientsAndPeersLeaveDescriptorsForTheStores(t *testing.T) {
	for _, want := range []struct{ limit, clients, peers, queueFiles, share int }{
		{1024, 768, 896, 32, 512}, {256, 192, 224, 8, 128}, {64, 40, 52, 3, 26},
	} {
		t.Run("", func(t *testing.T) {
			setLimit(t, uint64(want.limit))
			got := want
			got.clients, got.peers = openWhile(t, AdmitsClient), openWhile(t, AdmitsPeer)
			got.limit, got.queueFiles, got.share = Limit(), QueueFiles(), Share(1024)
			if got != want || Share(4) != 4 || !AdmitsClient("no descriptor") {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}
