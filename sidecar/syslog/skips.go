package syslog

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// Causes of loss, in metrics and gap records.
const (
	causeBufferFull  = "buffer-full"
	causeKernel      = "kernel"
	causeRejected    = "refused"
	causeForeign     = "not-syslog"
	causeCut         = "cut"
	causeStopped     = "stopped"         // has no metric, because nothing serves metrics after a stop
	causeConnections = "max-connections" // counted in Figures.TurnedAway
)

// skipped reports lost lines of one sender for a gap record. lines and bytes are 0 if unknown.
func (d *Door) skipped(from netip.Addr, cause string, lines, bytes int) {
	d.o.Ingest.Skipped(ingest.Skip{Topic: d.o.Topic, Source: from.String(), Cause: cause, Messages: int64(lines), Bytes: int64(bytes)})
}

// rejectForeign reports a datagram, a line or a connection (with 0 lines) whose bytes are not syslog.
func (d *Door) rejectForeign(from netip.Addr, received string, lines int) {
	d.foreign.Add(1)
	d.o.Ingest.Record(protocol.Errorf(protocol.MessageIllegal, "want syslog, have %s", received), func() ingest.Attempt {
		return ingest.Attempt{Client: ingest.Client{Addr: netip.AddrPortFrom(from, 0)}, Target: d.o.Topic, Form: causeForeign}
	})
	d.skipped(from, causeForeign, lines, 0)
	d.foreignWarnings.Do(func() {
		d.o.Logger.Warn("the syslog input drops data that is not syslog; check the sender's protocol, compression and TLS setting",
			"from", from, "received", received)
	})
}

func bodyBytes(messages []ingest.Message) (n int) {
	for i := range messages {
		n += len(messages[i].Body)
	}
	return n
}

// watchKernelDrops reports the datagrams that the kernel drops at conn, every second and a last time in stop.
func (d *Door) watchKernelDrops(conn net.PacketConn) (stop func()) {
	var reported uint32 // the kernel's counter wraps around
	report := func() {
		if total := uint32(kernelDrops(conn)); total != reported && total != 0 {
			d.o.Ingest.Skipped(ingest.Skip{Topic: d.o.Topic, Cause: causeKernel, Messages: int64(total - reported)})
			d.o.Ingest.Exceeded("net.core.rmem_max", "", "the kernel has dropped datagrams")
			reported = total
		}
	}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		defer report()
		for tick := time.Tick(time.Second); ; report() {
			select {
			case <-tick:
			case <-stopped:
				return
			}
		}
	})
	return func() { close(stopped); running.Wait() }
}
