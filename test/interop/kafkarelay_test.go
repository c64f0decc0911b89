//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/sockets"
)

// A kafkaAPI is the type of a request.
type kafkaAPI uint16

const (
	kafkaProduce        kafkaAPI = 0
	kafkaInitProducerID kafkaAPI = 22
	kafkaEndTxn         kafkaAPI = 26
)

// A kafkaRelay passes Kafka's frames between a sidecar and a broker, and can stop a connection at a chosen request.
type kafkaRelay struct {
	broker string
	trap   atomic.Pointer[kafkaTrap]
}

// A kafkaTrap holds the next request of one type, or its response. The connection is then cut, or ends otherwise.
type kafkaTrap struct {
	api      kafkaAPI
	response bool
	caught   chan heldFrame
}

// A heldFrame has not reached its receiver. The test owns both connections.
type heldFrame struct {
	frame           []byte
	sidecar, broker net.Conn
}

func startKafkaRelay(t *testing.T, listen, broker string) *kafkaRelay {
	t.Helper()
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		t.Fatal(err)
	}
	r := &kafkaRelay{broker: broker}
	var serving sync.WaitGroup
	serving.Go(func() { sockets.Serve(t.Context(), listener, func(sidecar net.Conn) { r.serve(t.Context(), sidecar) }) })
	t.Cleanup(serving.Wait)
	return r
}

// serve relays one request and its response at a time, as a broker works.
func (r *kafkaRelay) serve(ctx context.Context, sidecar net.Conn) {
	defer func() { _ = sidecar.Close() }()
	broker, err := net.Dial("tcp", r.broker)
	if err != nil {
		return
	}
	defer func() { _ = broker.Close() }()
	defer context.AfterFunc(ctx, func() { _, _ = sidecar.Close(), broker.Close() })()
	for {
		request, err := readKafkaFrame(sidecar)
		if err != nil {
			return
		}
		api := kafkaAPI(binary.BigEndian.Uint16(request[4:]))
		if r.hold(ctx, api, false, heldFrame{request, sidecar, broker}) {
			return
		}
		response, err := exchangeKafkaFrame(broker, request)
		if err != nil || r.hold(ctx, api, true, heldFrame{response, sidecar, broker}) {
			return
		}
		if _, err := sidecar.Write(response); err != nil {
			return
		}
	}
}

// hold reports whether the trap is set for this frame. If so, it returns when the relay ends.
func (r *kafkaRelay) hold(ctx context.Context, api kafkaAPI, response bool, held heldFrame) bool {
	trap := r.trap.Load()
	if trap == nil || trap.api != api || trap.response != response || !r.trap.CompareAndSwap(trap, nil) {
		return false
	}
	trap.caught <- held
	<-ctx.Done()
	return true
}

// catch sets a trap, and returns a function that waits for its frame.
func (r *kafkaRelay) catch(t *testing.T, api kafkaAPI, response bool) (await func() heldFrame) {
	trap := &kafkaTrap{api, response, make(chan heldFrame, 1)}
	r.trap.Store(trap)
	return func() heldFrame {
		t.Helper()
		select {
		case held := <-trap.caught:
			return held
		case <-time.After(bootTime):
			r.trap.Store(nil)
			t.Fatalf("the sidecar sends no request of type %d", api)
			return heldFrame{}
		}
	}
}

func (h heldFrame) cut() { _, _ = h.sidecar.Close(), h.broker.Close() }

func exchangeKafkaFrame(broker net.Conn, request []byte) ([]byte, error) {
	if _, err := broker.Write(request); err != nil {
		return nil, err
	}
	return readKafkaFrame(broker)
}

// readKafkaFrame returns a frame with its length prefix.
func readKafkaFrame(conn net.Conn) ([]byte, error) {
	var frame bytes.Buffer
	if _, err := io.CopyN(&frame, conn, 4); err != nil {
		return nil, err
	}
	_, err := io.CopyN(&frame, conn, int64(binary.BigEndian.Uint32(frame.Bytes())))
	return frame.Bytes(), err
}
