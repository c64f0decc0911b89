package kafkatest

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// listen waits briefly for a broker's port to become free. A child process that a parallel test is starting holds a copy of
// the closed listener until it executes its program.
func (c *Cluster) listen(address string) (net.Listener, error) {
	deadline := time.Now().Add(2 * time.Second)
	for {
		listener, err := c.network.Listen(address)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return listener, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}
