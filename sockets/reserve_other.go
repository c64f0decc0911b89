//go:build !linux

package sockets

import (
	"net"
	"os"
)

// claimPort claims nothing: only Linux lets a listener bind beside another socket without sharing the port.
func claimPort(string) (claim *os.File, port int, ok bool) { return nil, 0, false }

func (r *reservation) listen() (net.Listener, error) { return net.Listen("tcp", r.address) }
