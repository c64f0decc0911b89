package controller

import (
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"
)

// The writes that a faultyDisk can fail.
const (
	failIdentity = 1 << iota
	failTerm
	failLog
)

type faultyDisk struct {
	storage
	failing atomic.Int32
}

func (d *faultyDisk) Set(key, value []byte) error {
	if d.failing.Load()&failIdentity != 0 && string(key) == identityKey {
		return syscall.ENOSPC
	}
	return d.storage.Set(key, value)
}

func (d *faultyDisk) SetUint64(key []byte, n uint64) error {
	if d.failing.Load()&failTerm != 0 {
		return syscall.ENOSPC
	}
	return d.storage.SetUint64(key, n)
}

func (d *faultyDisk) StoreLogs(entries []*raft.Log) error {
	if d.failing.Load()&failLog != 0 {
		return syscall.ENOSPC
	}
	return d.storage.StoreLogs(entries)
}

func (b *testbed) startOnFaultyDisks() (disks []*faultyDisk) {
	for _, h := range b.hosts {
		h.open()
		disk := &faultyDisk{storage: h.storage}
		h.storage, disks = disk, append(disks, disk)
		h.run()
	}
	return disks
}
