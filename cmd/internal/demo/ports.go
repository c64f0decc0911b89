package demo

import (
	"fmt"
	"net"
)

// A demo takes a block of ports, below those that the system gives to outgoing connections. Node n has the
// ports from 10n on.
const (
	firstBlock = 12000
	blockSize  = 100
	blockCount = 30
)

// The last digits of a node's ports, in the order of a declared cluster.
const (
	namesrvPort = iota
	brokerPort
	replicationPort
	peerPort
)

// A portBlock is reserved by listening on its first port, so that two demos never select the same one.
type portBlock struct {
	first int
	claim net.Listener
}

// reservePorts returns the first block from a port on in which the nodes' ports are free.
func reservePorts(from int) (block portBlock, err error) {
	for first := from; first < from+blockCount*blockSize; first += blockSize {
		if block, err = reserveBlock(first); err == nil {
			return block, nil
		}
	}
	return block, fmt.Errorf("cannot find free ports from %d to %d: %w", from, from+blockCount*blockSize-1, err)
}

func reserveBlock(first int) (portBlock, error) {
	claim, err := net.Listen("tcp", loopback(first))
	if err != nil {
		return portBlock{}, err
	}
	for id := 1; id <= nodeCount; id++ {
		for _, digit := range []int{brokerPort, replicationPort, namesrvPort, peerPort} {
			probe, err := net.Listen("tcp", loopback(first+10*id+digit))
			if err != nil {
				_ = claim.Close()
				return portBlock{}, err
			}
			_ = probe.Close()
		}
	}
	return portBlock{first, claim}, nil
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }
