package rawsocket

import (
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"testing"
)

func TestUnsentFollowsThePeerDuringAWrite(t *testing.T) {
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		const size = 32 << 20 // more than the kernel's buffers
		written := make(chan error)
		go func() {
			_, err := near.Write(make([]byte, size))
			written <- err
		}()
		for Unsent(tls.Server(near, nil)) == 0 {
			runtime.Gosched()
		}
		_, err := io.CopyN(io.Discard, far, size)
		must(t, err)
		must(t, <-written)
		_, err = far.Write([]byte{0}) // carries the last acknowledgement
		must(t, err)
		_, err = near.Read(make([]byte, 1))
		if must(t, err); Unsent(near) != 0 {
			t.Errorf("%d bytes are unsent after the peer has read everything", Unsent(near))
		}
	})
}
