package syslog

import (
	"bytes"
	"context"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// take puts a line into the buffer. Senders are stored side by side, and so share flushes.
func (d *Door) take(ctx context.Context, from netip.Addr, text []byte, cut, wait bool) {
	if text = bytes.TrimRight(text, blank); len(text) == 0 {
		return
	}
	added, first := d.buffer.add(from, line{text, time.Now().UnixMilli(), cut}, wait)
	if !added {
		d.skipped(from, causeBufferFull, 1, len(text))
		d.o.Ingest.Exceeded("buffer_bytes or buffer_messages", from.String(), "a line was dropped")
		d.warn("syslog buffer is full: datagrams are dropped", "from", from, "dropped", d.overflowed.Add(1))
		return
	}
	if cut {
		d.cut.Add(1)
		d.skipped(from, causeCut, 1, 0)
		d.o.Ingest.Exceeded("max_message, or the time for a line", from.String(), "a line was stored without its end")
	}
	if first {
		d.storers.Go(func() { d.drain(ctx, from) })
	}
}

// drain stores the lines of a sender until none is left. Once ctx has ended it only counts them.
func (d *Door) drain(ctx context.Context, from netip.Addr) {
	client, key := ingest.Client{Addr: netip.AddrPortFrom(from, 0), Trusted: true}, from.String()
	defer d.watchDelay()()
	var messages []ingest.Message
	var props []byte
	for done := 0; ; {
		lines := d.buffer.next(from, done)
		if len(lines) == 0 {
			return
		}
		messages, props = messages[:0], props[:0]
		for _, l := range lines {
			e, at := parse(l.text), len(props)
			props = e.appendProperties(props, l.cut)
			messages = append(messages, ingest.Message{
				Body: e.text, Tag: severities[e.priority%len(severities)], OrderingKey: key, Received: l.received, Encoded: props[at:],
			})
		}
		done = d.store(ctx, client, messages)
	}
}

// store returns how many of the first messages are stored or given up.
func (d *Door) store(ctx context.Context, client ingest.Client, messages []ingest.Message) int {
	release := number(messages)
	defer release()
	for ctx.Err() == nil {
		n, _, err := d.o.Ingest.PutPrefix(ctx, client, d.o.Topic, messages)
		d.o.Ingest.Record(err, func() ingest.Attempt { return ingest.Attempt{Client: client, Target: d.o.Topic} })
		if err == nil {
			d.problem.Store("")
			return n
		}
		d.problem.Store(err.Error())
		d.warn("syslog lines cannot be stored", "topic", d.o.Topic, "err", err)
		if ingest.Permanent(err) {
			d.refused.Add(int64(n))
			d.skipped(client.Addr.Addr(), causeRejected, n, bodyBytes(messages[:n]))
			return n
		}
		wake.Sleep(ctx, time.Second)
	}
	d.stopped.Add(int64(len(messages)))
	d.skipped(client.Addr.Addr(), causeStopped, len(messages), bodyBytes(messages))
	return len(messages)
}

// appendProperties needs no checks: parse lets no separator into a field.
func (e *entry) appendProperties(props []byte, cut bool) []byte {
	props = message.AppendProperty(props, "SYSLOG_FACILITY", facilities[e.priority/len(severities)])
	props = message.AppendProperty(props, "SYSLOG_TIME", string(e.time))
	props = message.AppendProperty(props, "SYSLOG_HOST", string(e.host))
	props = message.AppendProperty(props, "SYSLOG_APP", string(e.app))
	props = message.AppendProperty(props, "SYSLOG_PROCID", string(e.process))
	props = message.AppendProperty(props, "SYSLOG_MSGID", string(e.kind))
	props = message.AppendProperty(props, "SYSLOG_DATA", string(e.data))
	if cut {
		props = message.AppendProperty(props, "SYSLOG_CUT", "true")
	}
	return props
}
