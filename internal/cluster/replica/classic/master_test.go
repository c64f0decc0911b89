package classic

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	brokerAddress = "127.0.0.1:10911"
	haAddress     = "127.0.0.1:10912"
)

// A scriptedMaster behaves as Apache's master on both of its ports. Tests change it through edit.
type scriptedMaster struct {
	network *memnet.Network

	mu         sync.Mutex
	log        apacheLog
	start      int64
	sendLimit  int64 // it sends nothing from this offset on; 0 sets no limit
	frameBytes int64
	config     map[string]string
	topics     map[string]protocol.TopicConfig
	static     map[string]protocol.RawBody
	version    protocol.DataVersion
	bodies     map[protocol.RequestCode]string // a code without a body fails
	denied     protocol.RequestCode
	onReport   func(offset int64)
	reports    []int64
}

func startMaster(t *testing.T) *scriptedMaster {
	t.Helper()
	m := &scriptedMaster{
		network: memnet.New(), frameBytes: 32 << 10,
		config: map[string]string{
			"brokerName": "broker-a", "brokerRole": "SYNC_MASTER", "haListenPort": "10912", "mappedFileSizeCommitLog": strconv.Itoa(testSegment),
			"messageDelayLevel": "1s 90s 1d", "enableMultiDispatch": "false", "timerWheelEnable": "true", "storePathRootDir": `C:\users`,
		},
		topics: map[string]protocol.TopicConfig{"orders": {TopicName: "orders"}},
		bodies: map[protocol.RequestCode]string{
			protocol.GetAllSubscriptionGroupConfig: `{"forbiddenTable":{"billing":{"orders":4}},"subscriptionGroupTable":{"billing":{"groupName":"billing"}}}`,
			protocol.GetAllConsumerOffset:          `{"offsetTable":{"orders@billing":{0:7}}}`,
			protocol.GetAllDelayOffset:             `{"offsetTable":{1:3}}`,
			protocol.GetAllMessageRequestMode:      `{"messageRequestModeMap":{}}`,
			protocol.GetTimerCheckPoint:            string(bytes.Repeat([]byte{1}, 56)),
			protocol.GetTimerMetrics:               `{"timingCount":{"orders":{"count":2,"timeStamp":1}}}`,
		},
	}
	routes := remoting.Table{}
	for _, code := range append(slices.Collect(maps.Keys(m.bodies)), protocol.GetBrokerConfig, protocol.GetBrokerRuntimeInfo,
		protocol.GetAllTopicConfig, protocol.GetMaxOffset, protocol.AuthListUser, protocol.AuthListACL) {
		routes[code] = remoting.Route{Handler: func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			return m.respond(code, req)
		}}
	}
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: brokerAddress, Network: m.network}, routes)
	must(t, err)
	background(t, server.Run)
	listener, err := m.network.Listen(haAddress)
	must(t, err)
	background(t, func(ctx context.Context) error {
		context.AfterFunc(ctx, func() { _ = listener.Close() })
		for {
			conn, err := listener.Accept()
			if err != nil {
				return err
			}
			_ = m.serve(ctx, conn)
		}
	})
	return m
}

func (m *scriptedMaster) edit(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *scriptedMaster) respond(code protocol.RequestCode, req *protocol.Command) (*protocol.Command, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var header protocol.Header
	var body []byte
	var err error
	switch code {
	case m.denied:
		err = protocol.Errorf(protocol.NoPermission, "not allowed")
	case protocol.GetBrokerConfig:
		body = protocol.FormatJavaProperties(m.config)
	case protocol.GetBrokerRuntimeInfo:
		body = fmt.Appendf(nil, `{"table":{"commitLogMinOffset":"%d","commitLogMaxOffset":"%d"}}`, m.start, len(m.log.data))
	case protocol.GetMaxOffset:
		var h protocol.GetMaxOffsetRequest
		err = req.DecodeHeader(&h)
		header = &protocol.OffsetResponse{Offset: m.log.next[queueKey{h.Topic, h.QueueID}]}
	case protocol.GetAllTopicConfig:
		header = &protocol.GetAllTopicConfigResponse{TotalTopicNum: protocol.Some(int32(len(m.topics)))}
		body, err = m.topicPage(req)
	default:
		text, ok := m.bodies[code]
		if body = []byte(text); !ok {
			err = protocol.Errorf(protocol.NoPermission, "not allowed")
		}
	}
	return protocol.NewResponse(protocol.Success, "", header, body), err
}

func (m *scriptedMaster) topicPage(req *protocol.Command) ([]byte, error) {
	var h protocol.GetAllTopicConfigRequest
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	names := slices.Sorted(maps.Keys(m.topics))
	var known protocol.DataVersion
	if protocol.Unmarshal([]byte(h.DataVersion), &known) == nil && known == m.version {
		names = names[h.TopicSeq.Value:]
	}
	part := protocol.TopicConfigSerializeWrapper{DataVersion: m.version, TopicConfigTable: map[string]protocol.TopicConfig{}}
	for _, name := range names[:min(len(names), int(h.MaxTopicNum.Value))] {
		part.TopicConfigTable[name] = m.topics[name]
	}
	part.TopicQueueMappingDetailMap = m.static
	return protocol.MarshalFastjson(&part)
}

func (m *scriptedMaster) serve(ctx context.Context, conn net.Conn) error {
	first := make(chan int64, 1)
	return runConnected(ctx, conn, func(context.Context) error {
		for requested := int64(-1); ; {
			offset, err := readReport(conn)
			if err != nil {
				return err
			}
			// Apache may take any of the first reports for the request.
			if requested < 0 {
				requested = offset
			} else if offset < requested {
				return fmt.Errorf("report of %d after a request for %d", offset, requested)
			}
			m.edit(func() {
				if m.reports = append(m.reports, offset); m.onReport != nil {
					m.onReport(offset)
				}
			})
			select {
			case first <- offset:
			default:
			}
		}
	}, func(ctx context.Context) error {
		select {
		case offset := <-first:
			return m.stream(ctx, conn, offset)
		case <-ctx.Done():
			return nil
		}
	})
}

func (m *scriptedMaster) stream(ctx context.Context, conn net.Conn, offset int64) error {
	if offset == 0 {
		m.edit(func() { offset = int64(len(m.log.data) - len(m.log.data)%testSegment) })
	}
	for {
		var data []byte
		m.edit(func() {
			end := min(int64(len(m.log.data)), offset+m.frameBytes, offset-offset%testSegment+testSegment)
			if m.sendLimit > 0 {
				end = min(end, m.sendLimit)
			}
			if m.start <= offset && offset < end {
				data = m.log.data[offset:end]
			}
		})
		if _, err := conn.Write(appendFrame(nil, offset, data)); err != nil {
			return err
		}
		if offset += int64(len(data)); len(data) == 0 && !wake.Sleep(ctx, 100*time.Millisecond) {
			return nil
		}
	}
}
