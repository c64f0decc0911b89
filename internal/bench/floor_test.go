package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// A testFloor is a floor server on a disk in memory, with the topic of its Target.
type testFloor struct {
	Target
	hook atomic.Pointer[func(memfs.Kind) error] // sees each change of the disk
	done chan error
}

func (f *testFloor) setHook(hook func(memfs.Kind) error) { f.hook.Store(&hook) }

func startFloor(t *testing.T, sync bool, segmentBytes int64) *testFloor {
	f := &testFloor{Target: newTarget(), done: make(chan error, 1)}
	f.setHook(func(memfs.Kind) error { return nil })
	disk := memfs.New().Mount(func(op memfs.Op) error { return (*f.hook.Load())(op.Kind) })
	must(t, disk.MkdirAll("/data"))
	l, err := f.Network.Listen(f.Addr)
	must(t, err)
	go func() {
		f.done <- ServeFloor(t.Context(), l, FloorOptions{disk, "/data", segmentBytes, sync, func() error { return nil }})
		close(f.done)
	}()
	t.Cleanup(func() { must(t, <-f.done) })
	_, err = f.topicConfig(t.Context(), 4)
	must(t, err)
	return f
}

func inBothFlushModes(t *testing.T, test func(t *testing.T, sync bool)) {
	for _, sync := range []bool{false, true} {
		t.Run(fmt.Sprint("sync=", sync), func(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { test(t, sync) }) })
	}
}

func sendFrame(coding protocol.Coding, topic string, queue int32, properties, body string) []byte {
	request := protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte(groupName), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate),
		QueueID: queue, Properties: []byte(properties),
	}, []byte(body))
	request.Coding = coding
	return request.AppendTo(nil)
}

func TestFloorReturnsWhatSendStored(t *testing.T) {
	inBothFlushModes(t, func(t *testing.T, sync bool) {
		target := startFloor(t, sync, 4<<20).Target
		target.Conns = 3
		var want Result
		for _, o := range []SendOptions{
			{Count: 50, Size: 1, InFlight: 1, Batch: 1}, {Count: 2000, Size: 100, InFlight: 512, Batch: 1},
			{Count: 499, Size: 100, InFlight: 4, Batch: 32}, {Count: 4, Size: 2 * bufferBytes, InFlight: 2, Batch: 1},
		} {
			o.Target, o.Queues = target, 1
			r, err := Send(t.Context(), o)
			must(t, err)
			want.Messages, want.Bytes = want.Messages+r.Messages, want.Bytes+r.Bytes
		}
		if r, err := Pull(t.Context(), PullOptions{target, 0, 32}); err != nil || r.Messages != want.Messages || r.Bytes != want.Bytes || r.Queues != 4 {
			t.Errorf("pulled %v, %v; want %d messages", r, err, want.Messages)
		}
		target.Topic = "missing"
		_, err := Pull(t.Context(), PullOptions{target, 0, 32})
		expectError(t, err, "TOPIC_NOT_EXIST")
	})
}

func TestFloorStoresValidRecordsWhereItsReceiptsSay(t *testing.T) {
	inBothFlushModes(t, func(t *testing.T, sync bool) {
		c, err := startFloor(t, sync, 1<<20).dial(t.Context())
		must(t, err)
		for i, properties := range []string{properties, "", "quote\x01\"\x02", properties} {
			_, err := c.Write(sendFrame(protocol.Coding(i/3), "load", 2, properties, "body"))
			must(t, err)
			response, err := c.frames.read()
			must(t, err)
			var receipt protocol.SendMessageResponse
			must(t, errors.Join(response.Err(), response.DecodeHeader(&receipt)))
			response, err = c.callOK(protocol.PullMessage, &protocol.PullMessageRequest{
				ConsumerGroup: []byte(groupName), Topic: []byte("load"), QueueID: 2, QueueOffset: receipt.QueueOffset, MaxMsgNums: 32,
			})
			must(t, err)
			record, err := message.ViewOf(response.Body)
			must(t, errors.Join(err, record.Verify()))
			_, logOffset, err := message.ParseOffsetID(receipt.MsgID)
			if err != nil || record.PhysicalOffset() != logOffset || record.QueueOffset() != int64(i) || record.QueueID() != 2 ||
				string(record.Body()) != "body" || string(record.Properties()) != properties {
				t.Errorf("send %d: receipt %+v, record %q, %v", i, receipt, response.Body, err)
			}
		}
	})
}

func TestFloorAcknowledgesAfterAWriteAndUnderSyncAFlush(t *testing.T) {
	inBothFlushModes(t, func(t *testing.T, sync bool) {
		f := startFloor(t, sync, 1<<20)
		var writes, flushedWrites atomic.Int32
		f.setHook(func(kind memfs.Kind) error {
			if kind == memfs.Write {
				writes.Add(1)
				return nil
			}
			covered := writes.Load()
			time.Sleep(time.Second)
			flushedWrites.Store(covered)
			return nil
		})
		r, err := Send(t.Context(), sendOptions(f.Target, 3))
		must(t, err)
		if writes.Load() != 3 || sync != (flushedWrites.Load() == 3) || sync != (r.Seconds == 3) {
			t.Errorf("%d writes, %d flushed: %v", writes.Load(), flushedWrites.Load(), r)
		}
		time.Sleep(2 * time.Second)
		if flushedWrites.Load() != 3 {
			t.Errorf("%d writes flushed in the background", flushedWrites.Load())
		}
	})
}

func TestFullFloorRejectsSendsAndServesPulls(t *testing.T) {
	inBothFlushModes(t, func(t *testing.T, sync bool) {
		target := startFloor(t, sync, minSegmentBytes).Target
		sent, err := Send(t.Context(), sendOptions(target, 300))
		expectError(t, err, "segment is full")
		small := sendOptions(target, 1)
		small.Size = 1
		_, err = Send(t.Context(), small)
		expectError(t, err, "segment is full")
		if r, err := Pull(t.Context(), PullOptions{target, 0, 32}); err != nil || r.Messages != sent.Messages {
			t.Errorf("sent %v; pulled %v, %v", sent, r, err)
		}
	})
}

func TestFloorStopsWhenItsDiskFails(t *testing.T) {
	for failing, want := range map[memfs.Kind]string{memfs.Write: "cannot write the segment", memfs.Sync: "cannot flush the segment"} {
		inBothFlushModes(t, func(t *testing.T, sync bool) {
			f := startFloor(t, sync, 1<<20)
			f.setHook(func(kind memfs.Kind) error { return map[memfs.Kind]error{failing: syscall.ENOSPC}[kind] })
			if r, _ := Send(t.Context(), sendOptions(f.Target, 1)); r.Messages > 0 && (sync || failing == memfs.Write) {
				t.Errorf("acknowledged although a %s failed", failing)
			}
			expectError(t, <-f.done, want+": no space left")
		})
	}
}

func TestFloorDisconnectsAClientThatDoesNotRead(t *testing.T) {
	inBothFlushModes(t, func(t *testing.T, sync bool) {
		f := startFloor(t, sync, 8<<20)
		c, err := f.dial(t.Context())
		must(t, err)
		for burst := bytes.Repeat(sendFrame(protocol.JSON, "load", 0, "", "x"), 500); err == nil; {
			_, err = c.Write(burst)
		}
		// The segment would be full if the floor had kept reading.
		_, err = Send(t.Context(), sendOptions(f.Target, 10))
		must(t, err)
	})
}

func TestFloorLeavesItsDirectoryAsItWas(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	log, err := openFloorLog(t.Context(), segment.OS(), dir, minSegmentBytes)
	must(t, err)
	ended, cancel := context.WithCancel(t.Context())
	cancel() // so that a missing check cannot fill the disk
	_, err = openFloorLog(ended, segment.OS(), dir, math.MaxInt)
	expectError(t, err, "lower --segment")
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("%v, %v", entries, err)
	}
	must(t, log.close())
}

// A replayConn delivers fixed input and collects the output.
type replayConn struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (c *replayConn) Read(p []byte) (int, error)     { return c.in.Read(p) }
func (c *replayConn) Write(p []byte) (int, error)    { return c.out.Write(p) }
func (*replayConn) SetWriteDeadline(time.Time) error { return nil }

// Whatever a client sends, the floor responds with valid frames, and its log consists of valid records.
func FuzzFloorConn(f *testing.F) {
	pull := func(queue int32, offset int64) []byte {
		return protocol.NewRequest(protocol.PullMessage, &protocol.PullMessageRequest{
			ConsumerGroup: []byte("g"), Topic: []byte("load"), QueueID: queue, QueueOffset: offset, MaxMsgNums: 9,
		}, nil).AppendTo(nil)
	}
	batch, err := requestBody(3, 2)
	must(f, err)
	for _, body := range [][]byte{batch, batch[:len(batch)-1], nil} {
		f.Add(bytes.Replace(sendFrame(protocol.JSON, "load", 0, "", string(body)), []byte(":310"), []byte(":320"), 1))
	}
	f.Add(slices.Concat(sendFrame(protocol.JSON, "load", 0, properties, "x"), sendFrame(protocol.Binary, "load", 1, "", "x"), sendFrame(protocol.JSON, "", 0, "", "")))
	f.Add(slices.Concat(pull(0, -1), pull(0, math.MaxInt64), pull(-1, 0)))
	f.Add(protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{Topic: "new", WriteQueueNums: -1}, nil).AppendTo(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		disk := memfs.New().Mount(func(memfs.Op) error { return nil })
		log, err := openFloorLog(t.Context(), disk, "/", minSegmentBytes)
		must(t, err)
		must(t, log.createTopic("load", 1))
		conn := &replayConn{in: io.MultiReader(bytes.NewReader(data), bytes.NewReader(data))}
		_ = (&floor{log: log, work: wake.NewSignal()}).serveConn(context.Background(), conn)
		for frames := newFrameReader(&conn.out); conn.out.Len()+frames.in.Buffered() > 0; {
			_, err := frames.read()
			must(t, err)
		}
		for records := log.mapped[:log.end]; len(records) > 0; {
			record, err := message.ViewOf(records)
			must(t, err)
			records = records[record.Size():]
		}
	})
}

func TestTheGeneratorsSendsTakeTheFastPath(t *testing.T) {
	o := sendOptions(newTarget(), 1)
	var wire bytes.Buffer
	out := bufio.NewWriter(&wire)
	must(t, errors.Join(newSendEncoder(&o, nil, 3, 4).write(out, 7, 1), out.Flush()))
	var h sendHeader
	if !h.scan(wire.Bytes()) || string(h.topic) != o.Topic || h.queueID != 3 || !bytes.HasSuffix(h.properties, []byte(properties)) {
		t.Errorf("%+v", h)
	}
}

// scan must survive any input, and agree with decode whenever it accepts an encoder's frame.
func FuzzScanSendHeader(f *testing.F) {
	f.Add("load", int32(1023), properties)
	f.Add(`x","e":"7`, int32(-1), `\u0001`)
	f.Add("e", int32(math.MaxInt32), `{"b":"t","e":"1","i":"\u000`)
	f.Add("i", int32(0), `a"b`)
	f.Fuzz(func(t *testing.T, topic string, queue int32, properties string) {
		var got, want sendHeader
		got.scan([]byte(properties))
		frame := sendFrame(protocol.JSON, topic, queue, properties, "")
		if !got.scan(frame[prefixBytes:]) {
			return
		}
		must(t, want.decode(frame, new(protocol.Command)))
		if !bytes.Equal(got.topic, want.topic) || got.queueID != want.queueID || !bytes.Equal(got.properties, want.properties) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
